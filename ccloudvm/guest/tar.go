package guest

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/untar"
)

// pack writes source, and everything below it, as one tar entry named entry. A symbolic link is
// followed at the top and kept below.
func pack(w io.Writer, source string) error {
	top, err := filepath.EvalSymlinks(source)
	if err != nil {
		return err
	}
	t := tar.NewWriter(w)
	err = filepath.WalkDir(top, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		below, err := filepath.Rel(top, name)
		if err != nil {
			return err
		}
		return packOne(t, w, name, path.Join(entry, filepath.ToSlash(below)), d)
	})
	return errors.Join(err, t.Close())
}

func packOne(t *tar.Writer, w io.Writer, name, inside string, d fs.DirEntry) error {
	info, err := d.Info()
	if err != nil {
		return err
	}
	var link string
	if info.Mode()&fs.ModeSymlink != 0 {
		if link, err = os.Readlink(name); err != nil {
			return err
		}
	}
	if info.Mode()&(fs.ModeSocket|fs.ModeDevice|fs.ModeNamedPipe|fs.ModeIrregular) != 0 {
		return nil // nothing that could be copied
	}
	h, err := tar.FileInfoHeader(info, link)
	if err != nil {
		return err
	}
	h.Name, h.Format = inside, tar.FormatPAX
	h.Uid, h.Gid, h.Uname, h.Gname = 0, 0, "", "" // the guest's user becomes the owner
	h.AccessTime, h.ChangeTime = time.Time{}, time.Time{}
	if !info.Mode().IsRegular() {
		return t.WriteHeader(h)
	}
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if parts := data(f, info); parts != nil {
		return errors.Join(t.Flush(), packSparse(w, f, h, parts))
	}
	if err := t.WriteHeader(h); err != nil {
		return err
	}
	if _, err := io.CopyN(t, f, h.Size); err != nil {
		return fmt.Errorf("%s changed while it was being copied: %w", name, err)
	}
	return nil
}

// unpack reads a tar stream with one entry and puts it at destination, or into it under name where
// it is a directory. It unpacks beside the destination and renames.
func unpack(r io.Reader, destination, name string) error {
	final := destination
	if final == "" {
		final = "."
	}
	if info, err := os.Stat(final); err == nil && info.IsDir() {
		final = filepath.Join(final, name)
	} else if strings.HasSuffix(destination, "/") {
		return fmt.Errorf("%s: no such directory", destination)
	}
	return beside(final, func(temporary string) error {
		directories, err := extract(r, temporary)
		if err != nil {
			return err
		}
		if err := settle(filepath.Join(temporary, entry), final); err != nil {
			return err
		}
		return finish(final, directories)
	})
}

// beside gives a temporary directory in the directory of a file that is to be made.
func beside(final string, work func(temporary string) error) error {
	if err := os.MkdirAll(filepath.Dir(final), 0o777); err != nil {
		return err
	}
	temporary, err := os.MkdirTemp(filepath.Dir(final), ".copy-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary)
	return work(temporary)
}

// resolve follows symbolic links at the end of a path, as writing to the path would, also to a file
// that does not exist yet.
func resolve(name string) (string, error) {
	for range 40 { // as many as the kernel follows
		target, err := os.Readlink(name)
		if err != nil {
			return name, nil // no link, or nothing
		}
		if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
			return name, nil // such as /dev/stdout, where only the kernel knows the way
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(name), target)
		}
		name = target
	}
	return "", fmt.Errorf("%s: too many levels of symbolic links", name)
}

// writeStream puts content at final, or into it under name where it is a directory, whole or not at
// all.
func writeStream(r io.Reader, final, name string) error {
	mode := fs.FileMode(0)
	if info, err := os.Stat(final); err == nil && info.IsDir() {
		final = filepath.Join(final, name)
	}
	if info, err := os.Stat(final); err == nil {
		mode = info.Mode().Perm()
	}
	return beside(final, func(temporary string) error {
		f, err := os.Create(filepath.Join(temporary, entry))
		if err != nil {
			return err
		}
		_, err = io.Copy(f, r)
		if mode != 0 {
			err = errors.Join(err, f.Chmod(mode))
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		return os.Rename(f.Name(), final)
	})
}

// settle moves what was unpacked into place. It fills an existing directory, and makes it writable
// for that if necessary.
func settle(from, to string) error {
	source, err := os.Lstat(from)
	if err != nil {
		return errors.New("the guest sent nothing")
	}
	target, err := os.Lstat(to)
	if err != nil || !target.IsDir() {
		if err == nil && source.IsDir() {
			return fmt.Errorf("%s exists and is not a directory", to)
		}
		return os.Rename(from, to)
	}
	if !source.IsDir() {
		return fmt.Errorf("%s is a directory", to)
	}
	if mode := target.Mode().Perm(); mode&0o700 != 0o700 {
		if err := os.Chmod(to, mode|0o700); err != nil {
			return err
		}
	}
	children, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, c := range children {
		if err := settle(filepath.Join(from, c.Name()), filepath.Join(to, c.Name())); err != nil {
			return err
		}
	}
	return nil
}

// finish gives directories their modes and times last, because a mode may forbid writing into them.
func finish(final string, directories []*tar.Header) error {
	if len(directories) == 0 {
		return nil
	}
	root, err := os.OpenRoot(final)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, h := range slices.Backward(directories) {
		name := "." + strings.TrimPrefix(h.Name, entry)
		if err := errors.Join(root.Chtimes(name, h.ModTime, h.ModTime), root.Chmod(name, h.FileInfo().Mode().Perm())); err != nil {
			return err
		}
	}
	return nil
}

// extract unpacks a stream and returns its directories, which have neither mode nor time yet.
func extract(r io.Reader, dir string) (directories []*tar.Header, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	err = untar.Extract(root, tar.NewReader(r), untar.Options{
		Sparse: true,
		Edit: func(h *tar.Header) (bool, error) {
			h.Name = path.Clean(h.Name)
			if top, _, _ := strings.Cut(h.Name, "/"); top != entry {
				return false, fmt.Errorf("the guest sent %q, which was not requested", h.Name)
			}
			return true, nil
		},
		Metadata: func(dir *os.Root, name string, h *tar.Header) error {
			if h.Typeflag == tar.TypeDir {
				directories = append(directories, h)
			} else if h.Typeflag != tar.TypeSymlink {
				return dir.Chmod(name, h.FileInfo().Mode().Perm())
			}
			return nil
		},
	})
	if err == nil {
		_, err = io.Copy(io.Discard, r) // the padding; the sender fails unless it is read
	}
	return directories, err
}
