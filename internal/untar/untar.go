// Package untar extracts untrusted tar archives into a directory.
//
// Nothing is written outside that directory, even if another program changes it meanwhile. Only
// directories, regular files and links are created. Each file appears whole or not at all, and
// replaces an existing file or link without writing through it. Directories are never replaced.
package untar

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Archive is a [tar.Reader], or a reader that wraps one.
type Archive interface {
	io.Reader
	Next() (*tar.Header, error)
}

// Options adapt [Extract]. By default, new entries belong to the caller and get the archive's
// permissions less the umask, and existing directories keep their modes.
type Options struct {
	// Edit may change a header, leave its entry out, or end the extraction with an error.
	Edit func(*tar.Header) (keep bool, err error)
	// Metadata sets the mode, and perhaps the owner, of each entry but a hard link. The entry is in
	// dir, possibly under a temporary name.
	Metadata func(dir *os.Root, name string, h *tar.Header) error
	// FollowLinks lets a path lead through symbolic links that stay inside the root.
	FollowLinks bool
	// Sparse leaves holes for blocks of zeros.
	Sparse bool
	// Sync flushes a file before it replaces another, so that a power failure cannot lose both.
	Sync bool
}

// Error is the failure to extract one entry.
type Error struct {
	Name string // relative to the root
	Err  error
}

func (e *Error) Error() string { return fmt.Sprintf("extract %.200q: %v", e.Name, e.Err) }
func (e *Error) Unwrap() error { return e.Err }

// ErrName means that an entry's name leads outside, or is not allowed on this system.
var ErrName = errors.New("not a valid file name on this system")

// Conflict means that another kind of file is in an entry's way.
type Conflict string

func (c Conflict) Error() string { return string(c) }

// Extract writes the entries of an archive below root. It returns the errors of Next and Edit
// unchanged, and all others as an [*Error].
func Extract(root *os.Root, archive Archive, o Options) error {
	x := &extractor{Options: o, root: root}
	defer x.leave()
	for {
		h, err := archive.Next()
		if err == io.EOF {
			return x.protect()
		}
		keep := err == nil && h.Typeflag != tar.TypeXGlobalHeader
		if keep && o.Edit != nil {
			keep, err = o.Edit(h)
		}
		if err != nil {
			return err
		}
		if keep {
			if err := x.add(h, archive); err != nil {
				return &Error{h.Name, err}
			}
		}
	}
}

type extractor struct {
	Options
	root     *os.Root
	dir      *os.Root // the directory that was entered last
	dirName  string
	readOnly []protection
}

// protection has the owner's permissions that a new directory loses once it is filled.
type protection struct {
	name   string
	remove fs.FileMode
}

// maxReadOnly bounds the memory of an extraction. Further directories stay writable.
const maxReadOnly = 10_000

func (x *extractor) add(h *tar.Header, content io.Reader) error {
	name, err := localize(h.Name)
	if err != nil {
		return err
	}
	var target string
	if h.Typeflag == tar.TypeLink {
		if target, err = localize(h.Linkname); err == nil {
			err = x.enter(filepath.Dir(target))
		}
	}
	if err == nil {
		err = x.enter(filepath.Dir(name))
	}
	if err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return x.addDirectory(name, h)
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeSymlink, tar.TypeLink:
	default:
		return nil
	}
	old, err := x.dir.Lstat(filepath.Base(name))
	exists := err == nil
	if exists && old.Mode().Type()&^fs.ModeSymlink != 0 {
		return x.inTheWay(name, "is not a regular file")
	} else if !exists && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	temporary := ".ciao-cp-" + rand.Text()
	defer x.dir.Remove(temporary)
	switch h.Typeflag {
	case tar.TypeLink:
		err = x.root.Link(target, filepath.Join(x.dirName, temporary))
	case tar.TypeSymlink:
		err = x.dir.Symlink(filepath.FromSlash(h.Linkname), temporary)
	default:
		err = x.write(temporary, h, content, exists && x.Sync)
	}
	if err == nil && x.Metadata != nil && h.Typeflag != tar.TypeLink {
		err = x.Metadata(x.dir, temporary, h)
	}
	if err != nil {
		return err
	}
	return x.dir.Rename(temporary, filepath.Base(name))
}

func (x *extractor) addDirectory(name string, h *tar.Header) error {
	mode := fs.FileMode(h.Mode).Perm()
	if _, err := x.dir.Lstat(filepath.Base(name)); errors.Is(err, fs.ErrNotExist) {
		if err := x.dir.Mkdir(filepath.Base(name), mode|0o700); err != nil {
			return err
		}
		if mode&0o700 != 0o700 && x.Metadata == nil && len(x.readOnly) < maxReadOnly {
			x.readOnly = append(x.readOnly, protection{name, 0o700 &^ mode})
		}
	}
	if err := x.enter(name); err != nil || x.Metadata == nil {
		return err
	}
	return x.Metadata(x.dir, ".", h)
}

// localize returns an entry's name on this system.
func localize(entry string) (string, error) {
	entry = path.Clean(entry)
	if name, err := filepath.Localize(entry); err == nil {
		return name, nil
	}
	// Localize refuses names that are not UTF-8, which are fine on Unix.
	if filepath.Separator == '/' && filepath.IsLocal(entry) && !strings.Contains(entry, "\x00") {
		return entry, nil
	}
	return "", ErrName
}

func (x *extractor) inTheWay(name, why string) error {
	return Conflict(fmt.Sprintf("the destination %q exists and %s; remove it, or choose another one",
		filepath.Join(x.root.Name(), name), why))
}

// enter opens a directory as x.dir, and creates what is missing of its path.
func (x *extractor) enter(name string) (err error) {
	if x.dir != nil && x.dirName == name {
		return nil
	}
	x.leave()
	if x.FollowLinks {
		if err = x.root.MkdirAll(name, 0o755); err == nil {
			x.dir, err = x.root.OpenRoot(name + "/.")
		}
		x.dirName = name
		return err
	}
	x.dir, x.dirName = x.root, "."
	for part := range strings.SplitSeq(name, string(filepath.Separator)) {
		x.dirName = filepath.Join(x.dirName, part)
		below, err := x.descend(part)
		x.leave()
		if x.dir = below; err != nil {
			return err
		}
	}
	return nil
}

// descend opens a directory in x.dir. It refuses a link, even one that appears after the check.
func (x *extractor) descend(part string) (*os.Root, error) {
	before, err := x.dir.Lstat(part)
	if errors.Is(err, fs.ErrNotExist) {
		if err = x.dir.Mkdir(part, 0o755); err == nil || errors.Is(err, fs.ErrExist) {
			before, err = x.dir.Lstat(part)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case before.Mode()&fs.ModeSymlink != 0:
		return nil, x.inTheWay(x.dirName, "is a link")
	case !before.IsDir():
		return nil, x.inTheWay(x.dirName, "is not a directory")
	}
	below, err := x.dir.OpenRoot(part + "/.") // a pipe in its place must not block
	if err != nil {
		return nil, err
	}
	if opened, err := below.Stat("."); err != nil || !os.SameFile(before, opened) {
		below.Close()
		return nil, cmp.Or(err, x.inTheWay(x.dirName, "is a link"))
	}
	return below, nil
}

func (x *extractor) leave() {
	if x.dir != nil && x.dir != x.root {
		x.dir.Close()
	}
	x.dir = nil
}

func (x *extractor) write(name string, h *tar.Header, content io.Reader, sync bool) error {
	file, err := x.dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fs.FileMode(h.Mode).Perm())
	if err != nil {
		return err
	}
	if !x.Sparse {
		_, err = io.Copy(file, content)
	} else if _, err = io.Copy(holes{file}, content); err == nil {
		err = file.Truncate(h.Size)
	}
	if err == nil && sync {
		err = file.Sync()
	}
	if err := cmp.Or(err, file.Close()); err != nil {
		return err
	}
	_ = x.dir.Chtimes(name, h.ModTime, h.ModTime) // not every file system allows it
	return nil
}

// holes seeks over blocks of zeros instead of writing them.
type holes struct{ file *os.File }

func (w holes) Write(block []byte) (int, error) {
	if bytes.Count(block, []byte{0}) < len(block) {
		return w.file.Write(block)
	}
	_, err := w.file.Seek(int64(len(block)), io.SeekCurrent)
	return len(block), err
}

func (x *extractor) protect() error {
	for _, p := range slices.Backward(x.readOnly) {
		info, err := x.root.Lstat(p.name)
		if err == nil {
			err = x.root.Chmod(p.name, info.Mode()&^p.remove)
		}
		if err != nil {
			return &Error{p.name, err}
		}
	}
	return nil
}
