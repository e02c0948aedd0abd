// Package precopy copies a directory that is in use: in early passes while its writers run, and in
// a last one while they are frozen, which copies only what has changed (docs/adr/0073).
//
// The source belongs to a tenant, who may change it at any time. Every name is opened relative to
// its directory's descriptor and no symbolic link is followed, so a pass cannot escape from the
// source. Memory does not grow with the number of files: a local copy records the version of each
// original in an extended attribute, and a [Sender] keeps an index that spills to disk. Start
// reading at [Copy], at [Sender] for a copy to another node, or at [Tree] for a single pass.
package precopy

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Mode is the state of the source's writers during a pass.
type Mode int

// Modes of a pass.
const (
	// Early prepares a later pass. It leaves out files that are changing.
	Early Mode = iota
	// Frozen completes the copy while nobody writes. It fails if it notices a change.
	Frozen
	// Live completes the copy while the writers run, so each file is from a different point in
	// time.
	Live
)

// settle is how long a file must have stayed unchanged before its ctime can be trusted, because two
// changes within one tick of the file system's clock get the same ctime.
const settle = 1100 * time.Millisecond

// Options configure a copy. All may be nil.
type Options struct {
	// Room is called before each write with its size. An error ends the pass.
	Room func(bytes int64) error
	// Report is called after each write with its size.
	Report func(bytes int64)
}

func (o Options) withDefaults() Options {
	if o.Room == nil {
		o.Room = func(int64) error { return nil }
	}
	if o.Report == nil {
		o.Report = func(int64) {}
	}
	return o
}

// Result holds the statistics of a pass. Work is in bytes, with a fixed amount added for each file.
type Result struct {
	Bytes    int64  // sum of the sizes of all files; hard links add nothing
	Copied   int64  // work that was done
	Deferred int64  // work that an early pass left for a later one, because its files were changing
	Skipped  int    // number of sockets and devices
	Example  string // path of one of those
}

// Add returns the combined result of passes over two directories.
func (r Result) Add(other Result) Result {
	r.Bytes, r.Copied, r.Deferred = r.Bytes+other.Bytes, r.Copied+other.Copied, r.Deferred+other.Deferred
	return r
}

const (
	maxPasses = 3
	fileWork  = 32 << 10 // creating a file takes about as long as copying this many bytes
	smallWork = 16 << 20 // not worth another pass
)

// Next reports whether another early pass would shorten the last one, and how long to wait before
// it.
func Next(passes []Result) (again bool, after time.Duration) {
	if len(passes) == 0 {
		return true, 0
	}
	work := func(back int) int64 { r := passes[len(passes)-back]; return r.Copied + r.Deferred }
	if len(passes) >= maxPasses || work(1) < smallWork || len(passes) > 1 && work(1) > work(2)/4*3 {
		return false, 0
	}
	if passes[len(passes)-1].Deferred >= smallWork {
		return true, settle
	}
	return true, 0
}

// Suffixes of a target's auxiliary files.
const (
	linksSuffix     = ".links"     // a hard link to each copy whose original has several names
	unflushedSuffix = ".unflushed" // exists from Open to Flush
)

// Copy is a copy in progress. It is complete after a Frozen or Live pass and Flush. It keeps
// owners, modes, times, extended attributes, ACLs, holes, named pipes, and symbolic and hard links.
type Copy struct {
	source, target string
	links          string // directory of the index of hard links
	once           bool   // made by Tree
	options        Options
	settle         time.Duration
	cannotClone    bool
}

// Open begins a copy of a directory. The target's parent must exist, and belongs to the copy. If
// the target is an earlier copy that was flushed, it is updated; anything else there is replaced.
func Open(source, target string, options Options) (*Copy, error) {
	marker := target + unflushedSuffix
	// After a power failure, a file may have its stamp but not its content.
	if _, err := os.Lstat(marker); !errors.Is(err, fs.ErrNotExist) {
		if err := errors.Join(os.RemoveAll(target), Forget(target)); err != nil {
			return nil, err
		}
	}
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		return nil, err
	}
	return &Copy{source: source, target: target, links: target + linksSuffix, options: options.withDefaults(), settle: settle}, statefile.SyncDirectory(filepath.Dir(target))
}

// Pass brings the copy up to date. After an error, the copy must be abandoned.
func (c *Copy) Pass(ctx context.Context, mode Mode) (Result, error) {
	source, err := openSource(c.source)
	if err != nil {
		return Result{}, err
	}
	defer source.Close()
	if mode == Early && !tracksWrites(source) {
		return Result{}, nil
	}
	target, _, err := makeDirectory(unix.AT_FDCWD, c.target)
	if err != nil {
		return Result{}, err
	}
	defer target.Close()
	p := &localPass{pass: newPass(ctx, mode, c.options, c.settle), copy: c, nonce: rand.Text()}
	p.special = c.once
	if err := p.walk(c.source, source, p.replica(target)); err != nil {
		return Result{}, err
	}
	if mode == Early {
		return p.result, c.sweepLinks()
	}
	return p.result, nil
}

var errGone = fmt.Errorf("%w: the data was deleted or replaced during the copy", cluster.ErrConflict)

// CheckPresent checks that a directory that was read is still at its path. A deletion renames it
// before it removes the files, so the reader may have missed some.
func CheckPresent(directory string, read fs.FileInfo) error {
	if now, err := os.Lstat(directory); err != nil || !os.SameFile(read, now) {
		return errGone
	}
	return nil
}

// Flush writes the copy to its disk.
func (c *Copy) Flush() error {
	if err := errors.Join(c.sweepLinks(), Flush(c.target)); err != nil {
		return err
	}
	if err := os.Remove(c.target + unflushedSuffix); err != nil {
		return err
	}
	return statefile.SyncDirectory(filepath.Dir(c.target))
}

// Flush syncs the file system of a directory, so that copied files survive a power failure. A
// database assumes that the files it finds are on disk.
func Flush(directory string) error {
	file, err := os.Open(directory)
	if err != nil {
		return err
	}
	defer file.Close()
	return os.NewSyscallError("sync "+directory, unix.Syncfs(int(file.Fd())))
}

// Forget removes a copy's index of hard links, which only later updates need.
func Forget(target string) error { return os.RemoveAll(target + linksSuffix) }

// Clone copies a directory that nobody writes to, and flushes the copy.
func Clone(ctx context.Context, source, target string, options Options) (Result, error) {
	c, err := Open(source, target, options)
	if err != nil {
		return Result{}, err
	}
	result, err := c.Pass(ctx, Frozen)
	if err == nil {
		err = Forget(target)
	}
	if err != nil {
		return Result{}, err
	}
	return result, c.Flush()
}

// Tree copies a directory in one Live pass, and does not flush the copy. The target must be missing
// or empty, and nobody else may write to it or its parent. Tree keeps all that a [Copy] does, and
// also sockets and devices. Files get the target's SELinux label, and extended attributes other
// than ACLs are omitted if the target refuses them.
//
// A crash may leave a directory beside the target, whose name begins like the target's.
func Tree(ctx context.Context, source, target string) error {
	// A fixed name could be that of a tenant's file, if the target is inside another copy.
	links := filepath.Join(filepath.Dir(target), clip.Bytes(filepath.Base(target), 200, "")+linksSuffix+rand.Text())
	c := Copy{source: source, target: target, links: links, once: true, options: Options{}.withDefaults()}
	_, err := c.Pass(ctx, Live)
	return errors.Join(err, os.RemoveAll(links))
}

// tracksWrites reports whether a file system changes the ctime at the first write through mmap
// after a flush. If it does not, like tmpfs, the last pass copies everything.
func tracksWrites(directory *os.File) bool {
	var info unix.Statfs_t
	known := []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC}
	return unix.Fstatfs(fd(directory), &info) == nil && slices.Contains(known, uint32(info.Type))
}

// sweepLinks removes the indexed hard links whose files are no longer in the target.
func (c *Copy) sweepLinks() error {
	links, err := openDirectory(unix.AT_FDCWD, c.links)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer links.Close()
	return eachName(links, func(name string) error {
		info, err := statAt(fd(links), name)
		if err != nil || info.Nlink > 1 {
			return err
		}
		return unix.Unlinkat(fd(links), name, 0)
	})
}
