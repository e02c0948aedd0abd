package trash

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/diskspace"
)

// The trash holds the data of all tenants, so one tenant's failing copy must not empty it. A copy
// runs under Spare and aborts at usage.Reserve, before it can trigger an eviction. Only MakeRoom
// evicts for a copy, and only if the whole copy then fits.

// Spare limits Relieve to disks that are almost full, until end is called. Call end after a failed
// copy has been removed.
func (t *Trash) Spare() (end func()) {
	if t == nil {
		return func() {}
	}
	t.copies.Add(1)
	return sync.OnceFunc(func() { t.copies.Add(-1) })
}

// Freeing announces that space is being freed outside the trash. Evictions wait until done is
// called. Calls must not overlap.
func (t *Trash) Freeing() (done func()) {
	if t == nil {
		return func() {}
	}
	freed := make(chan struct{})
	t.freed.Store(&freed)
	return func() { close(freed) }
}

func (t *Trash) awaitFreed(ctx context.Context) {
	if freed := t.freed.Load(); freed != nil {
		select {
		case <-*freed:
		case <-ctx.Done():
		}
	}
}

// BeforeEvicting makes the trash call free before it evicts from the disk of a path. free removes
// caches while short returns true. Call BeforeEvicting before any method that evicts.
func (t *Trash) BeforeEvicting(free func(ctx context.Context, path string, short func() bool)) {
	if t != nil {
		t.freeCaches = free
	}
}

// Relieve evicts deleted data from every disk whose free space is below its reserve.
func (t *Trash) Relieve(ctx context.Context) {
	if t == nil {
		return
	}
	var disks []fileSystem
	t.mu.Lock()
	for _, e := range t.entries {
		if !e.evicted && !slices.ContainsFunc(disks, func(d fileSystem) bool { return d.device == e.disk.device }) {
			disks = append(disks, e.disk)
		}
	}
	t.mu.Unlock()
	for _, d := range disks {
		t.evictWhile(ctx, d.path, t.protected, func() bool {
			copying := t.copies.Load() > 0 // a copy may end, or begin, during statfs
			s, err := t.statfs(d.path)
			return err == nil && (s.critical() || s.low(0) && !copying && t.copies.Load() == 0)
		})
	}
}

// MakeRoom reports whether a copy of the given size fits on the file system of an existing path. If
// the copy fits only without some deleted data, MakeRoom evicts that data, oldest first. It then
// also frees the trash's own reserve, which absorbs errors in the estimate.
func (t *Trash) MakeRoom(ctx context.Context, path string, bytes int64) (fits bool) {
	if t == nil {
		return false
	}
	short := func() bool {
		s, err := t.statfs(path)
		return err == nil && s.missing(bytes) > 0
	}
	if short() {
		t.awaitFreed(ctx)
		t.freeCaches(ctx, path, short)
	}
	if t.InTheWay(path, bytes) && t.canFree(ctx, path, bytes) && t.InTheWay(path, bytes) {
		t.evictWhile(ctx, path, nil, func() bool {
			s, err := t.statfs(path)
			return err == nil && s.low(bytes)
		})
	}
	s, err := t.statfs(path)
	return err == nil && s.missing(bytes) <= 0
}

// WithRoom calls write, which must remove its output after an error. If the volumes' file system is
// full, WithRoom calls size for an estimate of the output, and retries once if it can make room.
func (t *Trash) WithRoom(ctx context.Context, size func() (int64, error), write func() error) error {
	t.Relieve(ctx)
	defer t.Spare()()
	err := write()
	if t == nil || !errors.Is(err, cluster.ErrNoCapacity) || !t.occupies(filepath.Dir(t.directory)) {
		return err
	}
	bytes, unknown := size()
	if unknown != nil {
		return unknown
	}
	if t.MakeRoom(ctx, filepath.Dir(t.directory), bytes) {
		return write()
	}
	return err
}

// evictWhile evicts deleted data from the file system of a path, as long as short returns true.
func (t *Trash) evictWhile(ctx context.Context, path string, spared func(*entry) bool, short func() bool) {
	for ctx.Err() == nil && short() {
		t.awaitFreed(ctx)
		if t.sweep(ctx, false) && short() {
			flush(path) // Btrfs frees the space only after a sync
		}
		if !short() || !t.hasVictim(path, spared) {
			return
		}
		if t.freeCaches(ctx, path, short); short() && isBtrfs(path) {
			flush(path)
		}
		if ctx.Err() != nil || !short() || !t.evict(path, spared) {
			return
		}
	}
}

// InTheWay reports whether a copy of the given size does not fit on the file system of a path, and
// the trash could free some space there.
func (t *Trash) InTheWay(path string, bytes int64) bool {
	if t == nil {
		return false
	}
	s, err := t.statfs(path)
	return err == nil && s.missing(bytes) > 0 && t.occupies(path)
}

// occupies reports whether the trash may be able to free space on the file system of a path.
func (t *Trash) occupies(path string) bool {
	t.mu.Lock()
	erasing := len(t.debris) > 0
	t.mu.Unlock()
	return erasing || len(t.evictable(path)) > 0
}

// evictable returns the directories of the entries that could make room on the file system of a
// path.
func (t *Trash) evictable(path string) (directories []string) {
	device := usage.Device(path)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if e.canMakeRoomOn(device) {
			directories = append(directories, t.path(e))
		}
	}
	return directories
}

func (e *entry) canMakeRoomOn(device uint64) bool {
	return !e.evicted && !e.pinned && e.holds == 0 && e.disk.device == device
}

// canFree reports whether a copy of the given size would fit if all deleted data were erased. It
// first finishes erasing the data that is already purged.
func (t *Trash) canFree(ctx context.Context, path string, bytes int64) bool {
	if t.sweep(ctx, false) {
		flush(path)
	}
	s, err := t.statfs(path)
	missing := s.missing(bytes)
	for _, directory := range t.evictable(path) {
		for _, part := range append(annexed(directory), directory) {
			if missing > 0 && ctx.Err() == nil {
				missing -= usage.Allocated(part)
			}
		}
	}
	return err == nil && missing <= 0
}

// fileSystem identifies a file system by its device and by a permanent directory on it.
type fileSystem struct {
	device uint64
	path   string
}

func (t *Trash) diskOf(e *entry) fileSystem {
	path := filepath.Dir(t.directory)
	if target, err := os.Readlink(filepath.Join(t.path(e), "0")); err == nil {
		path = filepath.Dir(target)
	}
	return fileSystem{usage.Device(path), path}
}

// space adds the trash's thresholds to a file system's usage.
type space diskspace.Space

func spaceOf(path string) (space, error) {
	s, err := diskspace.Of(path)
	return space(s), err
}

// low reports whether writing bytes would leave less free than the trash normally maintains.
func (s space) low(bytes int64) bool {
	return s.Free-bytes < usage.TrashReserve(s.Size) || s.FreeInodes < s.Inodes/100
}

// missing returns how many more bytes must be free for a copy of the given size to succeed.
func (s space) missing(bytes int64) int64 { return bytes + usage.Reserve(s.Size) - s.Free }

// critical reports whether only half of the space or inodes at which copies abort is left.
func (s space) critical() bool {
	return s.Free < usage.Reserve(s.Size)/2 || s.FreeInodes < usage.InodeReserve(s.Inodes)/2
}

func isBtrfs(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && uint32(s.Type) == unix.BTRFS_SUPER_MAGIC
}

func flush(path string) {
	if directory, err := os.Open(path); err == nil {
		_ = unix.Syncfs(int(directory.Fd())) // after an error, the free space is merely underestimated
		directory.Close()
	}
}
