package filecopy

import (
	"archive/tar"
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Unpack copies the archive to dest on this machine; see [Reader.Place]. It follows symbolic links
// only in dest itself. Each file appears whole or not at all, and existing directories keep their
// modes. The umask applies.
func (r *Reader) Unpack(dest string) error {
	directory, err := r.Place(filepath.ToSlash(dest), look)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(strings.TrimSuffix(directory, "/") + "/.") // a pipe in its place must not block
	if err != nil {
		return classified(directory, err)
	}
	defer root.Close()
	u := &unpacker{root: root}
	for {
		h, err := r.Next()
		if err == io.EOF {
			return classified(directory, u.protect())
		}
		if err != nil {
			return err
		}
		if err := u.add(h, r); err != nil {
			return classified(filepath.Join(directory, h.Name), err)
		}
	}
}

func look(name string) (target string, directory bool, err error) {
	info, err := os.Stat(name)
	if err == nil {
		target, err = filepath.EvalSymlinks(name)
	}
	if err != nil {
		return "", false, classified(name, err)
	}
	return filepath.ToSlash(target), info.IsDir(), nil
}

type unpacker struct {
	root *os.Root
	// The last directory that was checked. It stays one, because directories are never replaced.
	checked string
	// New directories that their owner may not write to, once they are filled.
	readOnly []protection
}

type protection struct {
	name   string
	remove fs.FileMode
}

// maxReadOnly bounds the memory of a copy. Further directories stay writable.
const maxReadOnly = 10_000

func (u *unpacker) add(h *tar.Header, content io.Reader) error {
	name, err := u.reach(h.Name)
	if err != nil {
		return err
	}
	old, err := u.root.Lstat(name)
	exists, mode := err == nil, fs.FileMode(h.Mode)
	switch {
	case !exists && !errors.Is(err, fs.ErrNotExist):
		return err
	case h.Typeflag == tar.TypeDir && !exists:
		if mode&0o700 != 0o700 && len(u.readOnly) < maxReadOnly {
			u.readOnly = append(u.readOnly, protection{name, 0o700 &^ mode})
		}
		return u.root.Mkdir(name, mode|0o700)
	case h.Typeflag == tar.TypeDir && old.IsDir():
		return nil
	case h.Typeflag == tar.TypeDir:
		return u.inTheWay(name, "is not a directory")
	case exists && (old.IsDir() || special(old)):
		return u.inTheWay(name, "is not a regular file")
	}
	temporary := filepath.Join(filepath.Dir(name), ".ciao-cp-"+rand.Text())
	defer u.root.Remove(temporary)
	switch h.Typeflag {
	case tar.TypeSymlink:
		err = u.root.Symlink(filepath.FromSlash(h.Linkname), temporary)
	case tar.TypeLink:
		err = u.link(h.Linkname, temporary)
	default:
		err = u.write(temporary, h, content, exists)
	}
	if err != nil {
		return err
	}
	return u.root.Rename(temporary, name)
}

func (u *unpacker) inTheWay(name, why string) error {
	return invalid("the destination %q exists and %s; choose another one", filepath.Join(u.root.Name(), name), why)
}

// reach returns an entry's name on this system, once all its parents are real directories.
func (u *unpacker) reach(entry string) (name string, err error) {
	if name, err = filepath.Localize(entry); err != nil {
		// It refuses names that are not UTF-8, which are fine on Unix.
		if name = entry; filepath.Separator != '/' || strings.Contains(name, "\x00") {
			return "", invalid("%.200q is not a valid file name on this system; use - to get a tar archive", entry)
		}
	}
	if filepath.Dir(name) == u.checked {
		return name, nil
	}
	parent := "."
	for part := range strings.SplitSeq(filepath.Dir(name), string(filepath.Separator)) {
		parent = filepath.Join(parent, part)
		info, err := u.root.Lstat(parent)
		if errors.Is(err, fs.ErrNotExist) {
			err = u.root.Mkdir(parent, 0o755)
		} else if err == nil && !info.IsDir() {
			err = u.inTheWay(parent, "is not a directory")
		}
		if err != nil {
			return "", err
		}
	}
	u.checked = parent
	return name, nil
}

func (u *unpacker) link(target, name string) error {
	target, err := u.reach(target)
	if err != nil {
		return err
	}
	return u.root.Link(target, name)
}

// write syncs a file that replaces another, so that a power failure cannot lose both.
func (u *unpacker) write(name string, h *tar.Header, content io.Reader, replaces bool) error {
	file, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fs.FileMode(h.Mode))
	if err != nil {
		return err
	}
	if _, err = io.Copy(file, content); err == nil && replaces {
		err = file.Sync()
	}
	if err := cmp.Or(err, file.Close()); err != nil {
		return err
	}
	_ = u.root.Chtimes(name, h.ModTime, h.ModTime) // not every file system allows it
	return nil
}

func (u *unpacker) protect() error {
	for _, p := range slices.Backward(u.readOnly) {
		info, err := u.root.Lstat(p.name)
		if err == nil {
			err = u.root.Chmod(p.name, info.Mode()&^p.remove)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
