package supply

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
	"github.com/ciaocloud/ciao/cluster/internal/imageupload"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Bounds of one mounted folder.
const (
	maxFolderEntries = 250_000
	maxFolderBytes   = 8 << 30
)

type limits struct {
	entries int
	bytes   int64
}

// ClockTick is the coarsest resolution of file times (FAT). Within it, a file can change again and
// keep its times.
const ClockTick = 2 * time.Second

// tree is the metadata of a mounted folder or file.
type tree struct {
	machine  machine.Machine
	source   string
	entries  []entry // parents first, siblings by name
	bytes    int64
	skipped  []string             // special files
	stamp    string               // hash of the metadata
	modified time.Time            // the latest change of an entry
	settled  bool                 // any later change will change the stamp
	versions []foldersync.Version // of the entries, after pack
}

type entry struct {
	path   string
	header *tar.Header
}

// swapFile matches what Vim, Kate and Emacs create while a file is open. In a read-only folder, it
// would replace the containers.
var swapFile = lazyregexp.New(`(^|/)\.([^/]+\.(sw[nop]|kate-swp)|#[^/]+)$`)

// scan follows a source that is a symbolic link, as a bind mount does, and no link inside it.
func scan(ctx context.Context, m machine.Machine, source string, writable bool, most limits, points ...compose.MountPoint) (*tree, error) {
	root, err := m.EvalSymlinks(source)
	if err != nil {
		return nil, unreadable(source, err)
	}
	t := &tree{machine: m, source: source, settled: true}
	stamp, recent := sha256.New(), time.Now().Add(-ClockTick)
	err = fs.WalkDir(walked{m, root}, ".", func(name string, d fs.DirEntry, err error) error {
		path := filepath.Join(root, filepath.FromSlash(name))
		if slices.ContainsFunc(points, func(p compose.MountPoint) bool { return p.Path == name }) {
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if !writable && err == nil && !d.IsDir() && swapFile.MatchString(name) {
			return nil
		}
		var h *tar.Header
		if err == nil {
			h, err = headerOf(m, path)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist) && path != root: // deleted meanwhile
			return nil
		case err != nil:
			return unreadable(path, err)
		case h == nil:
			t.skipped = append(t.skipped, path)
			return nil
		}
		asMounted(h, m.System(), writable)
		if h.Name = name; path == root && !d.IsDir() {
			h.Name = filepath.Base(source)
		}
		describe(stamp, h)
		fmt.Fprintln(stamp, h.ModTime.UnixNano(), h.ChangeTime.UnixNano())
		t.modified = slices.MaxFunc([]time.Time{t.modified, h.ModTime, h.ChangeTime}, time.Time.Compare)
		t.settled = t.settled && h.ModTime.Before(recent) && h.ChangeTime.Before(recent)
		h.ModTime, h.AccessTime, h.ChangeTime = h.ModTime.Truncate(time.Second), time.Time{}, time.Time{}
		t.entries, t.bytes = append(t.entries, entry{path, h}), t.bytes+h.Size
		return cmp.Or(context.Cause(ctx), t.check(most))
	})
	if err == nil && len(t.entries) == 0 {
		err = fmt.Errorf("%w: %s is neither a file nor a directory, so it cannot be copied to the cluster; remove the mount", cluster.ErrInvalid, source)
	}
	for _, p := range points {
		t.addEmpty(p.Path, p.File)
		fmt.Fprintln(stamp, p)
	}
	t.stamp = fmt.Sprintf("%x", stamp.Sum(nil))
	return t, err
}

// walked is a path of a machine as a file system for [fs.WalkDir], which opens nothing.
type walked struct {
	machine machine.Machine
	root    string
}

func (w walked) Open(string) (fs.File, error) { return nil, errors.ErrUnsupported }
func (w walked) Stat(name string) (fs.FileInfo, error) {
	return w.machine.Lstat(filepath.Join(w.root, name))
}
func (w walked) ReadDir(name string) ([]fs.DirEntry, error) {
	return w.machine.ReadDir(filepath.Join(w.root, name), -1)
}

// addEmpty adds an empty file or directory and its parents, unless the tree has them.
func (t *tree) addEmpty(name string, file bool) {
	if name == "." || slices.ContainsFunc(t.entries, func(e entry) bool { return e.header.Name == name }) {
		return
	}
	t.addEmpty(path.Dir(name), false)
	h := &tar.Header{Name: name, Typeflag: tar.TypeDir, Mode: 0o755}
	if file {
		h.Typeflag, h.Mode = tar.TypeReg, 0o644
	}
	t.entries = append(t.entries, entry{header: h})
}

func (t *tree) check(most limits) error {
	if len(t.entries) <= most.entries && t.bytes <= most.bytes {
		return nil
	}
	return fmt.Errorf("%w: %s has more than %d files or %s; mount only what the service needs, or use a named volume and fill it with `ciao cp`; a directory of a node needs a grant instead, see `ciao create grant --help`",
		cluster.ErrTooLarge, t.source, most.entries, nouns.Size(most.bytes))
}

// Header describes a file for a copy into a container. A file of a mounted folder gets the same
// owner and mode as in the folder's upload. A special file counts as absent.
func Header(m machine.Machine, path string, mounted bool) (*tar.Header, error) {
	h, err := headerOf(m, path)
	if h == nil {
		return nil, cmp.Or(err, fs.ErrNotExist)
	}
	if mounted || m.System() == "windows" {
		asMounted(h, m.System(), mounted)
	}
	h.Format = tar.FormatPAX // reloaders must tell two saves within a second apart
	return h, nil
}

// headerOf returns nil for a socket, pipe or device.
func headerOf(m machine.Machine, path string) (*tar.Header, error) {
	info, err := m.Lstat(path)
	if err != nil || info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 {
		return nil, err
	}
	link := ""
	if info.Mode()&fs.ModeSymlink != 0 {
		if link, err = m.Readlink(path); err != nil {
			return nil, err
		}
	}
	return tar.FileInfoHeader(numericOwner{info}, filepath.ToSlash(link))
}

// numericOwner keeps tar.FileInfoHeader from looking up names, which mean nothing in a container.
type numericOwner struct{ fs.FileInfo }

func (numericOwner) Uname() (string, error) { return "", nil }
func (numericOwner) Gname() (string, error) { return "", nil }

// asMounted gives a file the access that a bind mount would. With Docker Desktop, every user in a
// container has the access of the file's owner, and files of Windows are all executable. Uploaded
// files have no owner, and are treated in the same way.
func asMounted(h *tar.Header, system string, writable bool) {
	if system == "linux" {
		return
	}
	owner := h.Mode >> 6 & 0o7
	if system == "windows" {
		owner |= 0o1
	}
	h.Uid, h.Gid, h.Mode = 0, 0, owner*0o111
	if !writable {
		h.Mode &^= 0o022 // MySQL, for one, ignores configuration that everybody may write
	}
}

// describe writes the metadata that counts as a change. Times do not, so that a new checkout
// replaces nothing.
func describe(w io.Writer, h *tar.Header) {
	fmt.Fprintf(w, "%q %c %o %d %d %d %q\n", h.Name, h.Typeflag, h.Mode, h.Uid, h.Gid, h.Size, h.Linkname)
}

// pack writes the archive, and returns a hash of the entries and their content.
func (t *tree) pack(ctx context.Context, w io.Writer, meter imageupload.Meter) (string, error) {
	archive, sum, done := tar.NewWriter(w), sha256.New(), int64(0)
	out, buffer, doing := io.MultiWriter(archive, sum), make([]byte, 64<<10), "reading "+terminal.Printable(filepath.Base(t.source))
	t.versions = nil
	for _, e := range t.entries {
		describe(sum, e.header)
		if err := archive.WriteHeader(e.header); err != nil {
			return "", err
		}
		content, version := foldersync.Hash(e.header.Name, foldersync.Kind(e.header.Typeflag), e.header.Linkname)
		if e.header.Size == 0 {
			t.versions = append(t.versions, version())
			continue
		}
		// it may have been replaced by a pipe, which would block
		file, err := t.machine.OpenNow(e.path)
		if err != nil {
			return "", unreadable(e.path, err)
		}
		n, err := io.CopyBuffer(io.MultiWriter(out, content), imageupload.Watch(ctx, io.LimitReader(file, e.header.Size), meter, doing, done, t.bytes), buffer)
		file.Close()
		if err != nil {
			return "", err
		}
		if done += n; n < e.header.Size {
			return "", fmt.Errorf("%w: %s shrank while it was read; stop the program that writes it, and try again", cluster.ErrConflict, e.path)
		}
		t.versions = append(t.versions, version())
	}
	return fmt.Sprintf("%x", sum.Sum(nil)), archive.Close()
}

func unreadable(path string, err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: you may not read %s, which a container may have written; run this command as a user who may, or move the folder away to start with an empty volume",
			cluster.ErrInvalid, path)
	}
	return err
}
