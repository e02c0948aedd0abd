package etcdembed

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/dustin/go-humanize"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/diskspace"
)

// etcd cannot continue after a write that found no space. So writes are refused when little is
// free. The files of the log are allocated in advance, and so is the growth of the database, so
// that accepted writes succeed even if somebody else fills the disk.

// headroom is how much the database may grow between two checks. It is more than can be committed
// in the second until etcd moves it there.
const headroom = 16 << 20

// On a full disk it must still be possible to delete something. So there is a spare file beside the
// store, which is removed for writes that make room (store.MakesRoom). These are accepted down to
// lastRoom.
const (
	spareBytes = 64 << 20
	lastRoom   = segmentBytes + 8<<20 // what etcd may allocate for the next writes
)

// room watches the space on the store's disk.
type room struct {
	directory string
	reserve   uint64
	mu        sync.Mutex // held while the spare is made or removed
	spared    bool       // the spare exists
}

func (c Config) room() *room {
	r := &room{directory: c.Dir, reserve: c.ReserveBytes}
	r.spared, _ = exists(r.spare())
	return r
}

func (r *room) spare() string { return filepath.Join(r.directory, "spare") }

// check refuses a write if there is not enough space for it.
func (r *room) check(makesRoom bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	free, err := freeSpace(r.directory)
	if err != nil {
		return err
	}
	if !r.spared && free >= r.reserve+spareBytes {
		r.spared = r.set()
		return nil
	}
	if !makesRoom {
		return r.enough(free)
	}
	if free < lastRoom && r.spared {
		if err := os.Remove(r.spare()); err != nil {
			return fmt.Errorf("release the store's spare room: %w", err)
		}
		r.spared = false
		if free, err = freeSpace(r.directory); err != nil {
			return err
		}
	}
	return fits(r.directory, free, lastRoom)
}

// full says why ordinary writes are refused; nil if they are not.
func (r *room) full() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	free, err := freeSpace(r.directory)
	if err != nil {
		return err
	}
	return r.enough(free)
}

// enough is the free space for ordinary writes, which leave room for the spare as well.
func (r *room) enough(free uint64) error {
	needed := r.reserve
	if !r.spared {
		needed += spareBytes
	}
	return fits(r.directory, free, needed)
}

// set makes the spare and reports whether it exists. If the file system cannot reserve space
// (fallocate(2)), the spare is empty.
func (r *room) set() bool {
	file, err := os.OpenFile(r.spare(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return false
	}
	err = unix.Fallocate(int(file.Fd()), 0, 0, spareBytes)
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = nil
	}
	if err = errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(r.spare()) // the next write tries again
	}
	return err == nil
}

func freeSpace(directory string) (uint64, error) {
	space, err := diskspace.Of(directory)
	return uint64(space.Free), err
}

func fits(directory string, free, needed uint64) error {
	if free < needed {
		return fmt.Errorf("the disk of %s is full: %s are free and %s are needed; free some space there: %w",
			directory, humanize.IBytes(free), humanize.IBytes(needed), store.ErrUnavailable)
	}
	return nil
}

// allocate reserves space for the database and its headroom (fallocate(2)). It does nothing on file
// systems that cannot do that.
func (s *Server) allocate() error {
	size := s.etcd.Server.Backend().Size()
	if s.allocated.Load() >= size+headroom/2 {
		return nil
	}
	file, err := os.OpenFile(datadir.ToBackendFileName(s.config.files()), os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("allocate room for the store: %w", err)
	}
	defer file.Close()
	err = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size+headroom)
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return fmt.Errorf("allocate room for the store: %w: %w", &fs.PathError{Op: "fallocate", Path: file.Name(), Err: err}, store.ErrUnavailable)
	}
	s.allocated.Store(size + headroom)
	return nil
}
