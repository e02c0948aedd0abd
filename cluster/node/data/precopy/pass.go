package precopy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// maxDepth bounds the descriptors and the memory of a pass.
const maxDepth = 1000

// maxLinked bounds the memory for recognising hard links. Further files count once for each name.
const maxLinked = 1 << 20

var errTooDeep = fmt.Errorf("%w: directories are nested more than %d deep; remove or move them", cluster.ErrTooLarge, maxDepth)

// errChanged means that the source has changed between two system calls.
var errChanged = fmt.Errorf("%w: it changed during the pause, so something other than its instances, such as `ciao cp`, is writing to it; try again", cluster.ErrConflict)

// pass is one walk over the source. It decides what has changed; a replica does the copying.
type pass struct {
	ctx     context.Context
	mode    Mode
	special bool // copy sockets and devices instead of skipping them
	options Options
	settle  time.Duration
	buffer  attributeBuffer
	names   []string // the path of the current entry; kept after an error
	result  Result
	linked  map[inode]bool // the files with several names that the result has counted
}

type inode struct{ device, number uint64 }

// replica is the copy of one directory, on this node or another. Its own name is ".".
type replica interface {
	// has reports whether an entry is known to be a copy of this version.
	has(name string, info *unix.Stat_t) bool
	// prune forgets the directory's version, and removes the entries that the source no longer has.
	// It runs before copying, to free space.
	prune(source *os.File) error
	remove(name string) error
	// update copies an entry that is not a directory.
	update(source int, name string, info *unix.Stat_t) error
	// enter opens a subdirectory, which replaces any other entry of that name.
	enter(name string) (child replica, made bool, err error)
	// finish copies the directory's metadata, and records its version if that is trusted.
	finish(source *os.File, info *unix.Stat_t, trusted bool) error
	close()
}

func newPass(ctx context.Context, mode Mode, options Options, settle time.Duration) *pass {
	return &pass{ctx: ctx, mode: mode, options: options, settle: settle, buffer: make(attributeBuffer, maxAttribute), linked: map[inode]bool{}}
}

func (p *pass) where() string { return path.Join(append([]string{"."}, p.names...)...) }

func openSource(path string) (*os.File, error) {
	source, err := openDirectory(unix.AT_FDCWD, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errGone
	}
	return source, err
}

// walk updates the copy of a tree, which was opened at path.
func (p *pass) walk(path string, source *os.File, target replica) error {
	if err := p.directory(source, target); err != nil {
		return fmt.Errorf("copy %.200q: %w", p.where(), err)
	}
	if p.mode == Early {
		return nil
	}
	opened, err := source.Stat()
	if err != nil {
		return err
	}
	return CheckPresent(path, opened)
}

// directory updates a directory's copy.
func (p *pass) directory(source *os.File, target replica) error {
	before, err := statAt(fd(source), ".")
	if err != nil {
		return changed(err)
	}
	// If the directory is unchanged, its copy has no extra entries. Its files may still differ.
	known, settled := target.has(".", before), p.isSettled(before)
	if !known {
		if err := target.prune(source); err != nil {
			return err
		}
	}
	touched, depth := false, len(p.names)
	err = eachName(source, func(name string) error {
		p.names = append(p.names[:depth], name)
		wrote, err := p.entry(fd(source), target, name)
		if errors.Is(err, errChanged) && p.mode != Frozen {
			wrote, err = true, target.remove(name)
		}
		touched = touched || wrote
		return err
	})
	if err != nil {
		return err
	}
	p.names = p.names[:depth]
	after, err := statAt(fd(source), ".")
	switch {
	case err != nil:
		return changed(err)
	case after.Ctim != before.Ctim && p.mode == Frozen:
		return errChanged
	case known && !touched:
		return nil
	}
	return target.finish(source, before, p.mode == Early && settled) // any later change gives the source a different ctime
}

// entry updates one name of a directory, and reports whether it has written to that directory.
func (p *pass) entry(source int, target replica, name string) (wrote bool, err error) {
	if p.ctx.Err() != nil {
		return false, context.Cause(p.ctx)
	}
	info, err := statAt(source, name)
	if err != nil {
		return false, changed(err)
	}
	switch kind(info) {
	case unix.S_IFDIR:
		return p.subdirectory(source, target, name)
	case unix.S_IFREG:
		p.count(info)
	case unix.S_IFLNK, unix.S_IFIFO:
	default:
		if p.special {
			break
		}
		if p.result.Skipped++; p.result.Example == "" {
			p.result.Example = p.where()
		}
		return true, target.remove(name)
	}
	if target.has(name, info) {
		return false, nil
	}
	return true, target.update(source, name, info)
}

// count adds a file's size to the result, unless the pass has met it under another name.
func (p *pass) count(info *unix.Stat_t) {
	file := inode{info.Dev, info.Ino}
	if p.linked[file] {
		return
	}
	if info.Nlink > 1 && len(p.linked) < maxLinked {
		p.linked[file] = true
	}
	p.result.Bytes += info.Size
}

func (p *pass) subdirectory(source int, target replica, name string) (wrote bool, err error) {
	if len(p.names) > maxDepth {
		return false, errTooDeep
	}
	from, err := openDirectory(source, name)
	if err != nil {
		return false, changed(err)
	}
	defer from.Close()
	to, made, err := target.enter(name)
	if err != nil {
		return true, err
	}
	defer to.close()
	if made {
		p.result.Copied += fileWork
		if err := p.options.Room(0); err != nil {
			return true, err
		}
	}
	return made, p.directory(from, to)
}

// postpone reports whether an early pass cannot trust a file's ctime yet, and counts the work that
// this leaves for a later pass.
func (p *pass) postpone(info *unix.Stat_t) bool {
	if p.mode != Early || p.isSettled(info) {
		return false
	}
	p.result.Deferred += fileWork + allocated(info)/max(1, int64(info.Nlink))
	return true
}

// original is an open file of the source.
type original struct {
	fd      int         // opened with O_PATH, unless it is a regular file
	content *os.File    // of a regular file
	info    unix.Stat_t // when it was opened
}

// open opens a listed entry, unless it has been replaced.
func (p *pass) open(source int, name string, listed *unix.Stat_t) (*original, error) {
	// The file may have been replaced by a device or a pipe, which O_PATH does not open.
	handle, err := unix.Openat(source, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, changed(err)
	}
	o := &original{fd: handle}
	err = unix.Fstat(handle, &o.info)
	if err == nil && (kind(&o.info) != kind(listed) || p.mode != Live && o.info.Ino != listed.Ino) {
		err = errChanged
	}
	if err == nil && kind(listed) != unix.S_IFREG {
		return o, nil
	}
	defer unix.Close(handle)
	if err != nil {
		return nil, err
	}
	o.content, err = openAt(unix.AT_FDCWD, procPath(handle), unix.O_RDONLY|unix.O_NOATIME|unix.O_NONBLOCK)
	switch {
	case err == nil:
		o.fd = fd(o.content)
		return o, nil
	case !errors.Is(err, unix.EWOULDBLOCK):
		return nil, err
	case p.mode == Early:
		return nil, errChanged
	}
	return nil, fmt.Errorf("%w: a program holds a lease on it; stop the instance for the copy", cluster.ErrConflict)
}

func (o *original) close() {
	if o.content != nil {
		o.content.Close()
	} else {
		unix.Close(o.fd)
	}
}

// writeBack must come after a file's ctime is read and before its data is, if the copy is to be
// trusted: writing through mmap changes the ctime only at the first write to a clean page.
// fdatasync would also flush the disk's cache.
func (o *original) writeBack() error {
	if o.content == nil || o.info.Size == 0 {
		return nil
	}
	return unix.SyncFileRange(o.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
}

// linkTarget returns the target of a symbolic link, and "" for other files.
func (p *pass) linkTarget(o *original) (string, error) {
	if kind(&o.info) != unix.S_IFLNK {
		return "", nil
	}
	size, err := unix.Readlinkat(o.fd, "", p.buffer)
	return string(p.buffer[:max(size, 0)]), err
}

// verify is called after a file was copied. It reports whether an early pass has copied the listed
// version.
func (p *pass) verify(o *original, listed *unix.Stat_t) (trusted bool, err error) {
	var now unix.Stat_t
	if err := unix.Fstat(o.fd, &now); err != nil {
		return false, err
	}
	if p.mode == Frozen && now.Ctim != listed.Ctim {
		return false, errChanged
	}
	return p.mode == Early && versionOf(&now) == versionOf(listed), nil
}

// changed converts the errors for a removed or replaced entry to errChanged.
func changed(err error) error {
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return errChanged
	}
	return err
}

// version identifies the state of a file: its device, inode, ctime and size.
type version [4]int64

func versionOf(info *unix.Stat_t) version {
	return version{int64(info.Dev), int64(info.Ino), info.Ctim.Nano(), info.Size}
}

func (v version) String() string {
	return fmt.Sprintf("%x.%x.%x.%x", uint64(v[0]), uint64(v[1]), v[2], v[3])
}

func kind(info *unix.Stat_t) uint32 { return info.Mode & unix.S_IFMT }

func allocated(info *unix.Stat_t) int64 { return min(info.Size, info.Blocks*512) }

func (p *pass) isSettled(info *unix.Stat_t) bool {
	return time.Since(time.Unix(info.Ctim.Unix())) > p.settle
}
