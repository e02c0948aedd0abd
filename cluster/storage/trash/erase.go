package trash

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/storage/usage"
)

const (
	// checkEvery is the interval between checks of the free space, while the trash has entries.
	checkEvery = 500 * time.Millisecond
	// shutdownWait is how long Run waits for erasing to finish when it stops.
	shutdownWait = 2 * time.Second
	// lateness lets the controller expire an entry first, and a last-minute undelete finish.
	lateness = 10 * time.Minute
	// The trash leaves a tenth of a disk free, or maxReserve if that is less.
	maxReserve = 2 << 30
)

// Run erases purged and expired entries, and keeps each disk's reserve free, until ctx ends. It
// calls evicted when Evicted has new entries.
func (t *Trash) Run(ctx context.Context, evicted func()) {
	for ctx.Err() == nil {
		idle := t.expire(time.Now())
		t.Relieve(ctx)
		t.sweep(ctx, true)
		t.mu.Lock()
		news := t.unreported
		t.unreported = false
		t.mu.Unlock()
		if news {
			evicted()
		}
		next := time.After(checkEvery)
		if idle {
			next = nil
		}
		select {
		case <-ctx.Done():
		case <-t.wake:
		case <-next:
		}
	}
	select {
	case t.sweeping <- struct{}{}:
		<-t.sweeping
	case <-time.After(shutdownWait): // the next launcher continues
	}
}

// expire removes the entries that have expired, and reports whether there are no others.
func (t *Trash) expire(now time.Time) (empty bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if e.holds == 0 && now.After(e.expires.Add(lateness)) {
			if err := t.remove(e); err != nil {
				t.logger.Error("cannot remove expired data from the trash", "deletion", e.id, "error", err)
				e.holds++ // until the next launcher
			}
		}
	}
	return len(t.entries) == 0
}

// Relieve evicts deleted data from every disk whose free space is below its reserve.
func (t *Trash) Relieve(ctx context.Context) {
	if t == nil {
		return
	}
	var disks []disk
	t.mu.Lock()
	for _, e := range t.entries {
		if !e.evicted && !slices.ContainsFunc(disks, func(d disk) bool { return d.device == e.disk.device }) {
			disks = append(disks, e.disk)
		}
	}
	t.mu.Unlock()
	for _, d := range disks {
		t.MakeRoom(ctx, d.path, 0)
	}
}

// MakeRoom evicts deleted data from the file system of an existing path, oldest first, until bytes
// are free in addition to the reserve, or no deleted data is left. If bytes would not fit even
// then, it only restores the reserve.
func (t *Trash) MakeRoom(ctx context.Context, path string, bytes int64) {
	if t == nil {
		return
	}
	if bytes > 0 && t.InTheWay(path, bytes) && !t.canFree(ctx, path, bytes) {
		bytes = 0
	}
	short := func() bool {
		s, err := t.statfs(path)
		return err == nil && ctx.Err() == nil && s.lacks(bytes)
	}
	for short() {
		if t.sweep(ctx, false) && short() {
			flush(path) // Btrfs frees the space only then
		}
		if !short() || !t.evict(path, 1) {
			return
		}
	}
}

// InTheWay reports whether writing bytes to the file system of a path would evict deleted data.
func (t *Trash) InTheWay(path string, bytes int64) bool {
	if t == nil {
		return false
	}
	s, err := t.statfs(path)
	return err == nil && s.lacks(bytes) && len(t.evictable(path)) > 0
}

// evictable returns the directories of the entries that could make room on the file system of a
// path.
func (t *Trash) evictable(path string) (directories []string) {
	device := deviceOf(path)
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
	return !e.evicted && e.holds == 0 && e.disk.device == device
}

// canFree reports whether a copy of the given size would fit if all deleted data were erased.
func (t *Trash) canFree(ctx context.Context, path string, bytes int64) bool {
	if t.sweep(ctx, false) {
		flush(path)
	}
	s, err := t.statfs(path)
	missing := bytes + usage.Reserve(s.size) - s.free
	for _, directory := range t.evictable(path) {
		for _, part := range append(annexed(directory), directory) {
			if missing > 0 && ctx.Err() == nil {
				tree, _ := usage.Measure(part) // what cannot be measured does not count
				missing -= tree.Allocated
			}
		}
	}
	return err == nil && missing <= 0
}

// WithRoom calls do, which writes to the volumes' file system. While do fails because the disk is
// full, WithRoom evicts more deleted data and retries.
func (t *Trash) WithRoom(ctx context.Context, do func() error) error {
	err := do()
	for count := 1; t != nil && errors.Is(err, cluster.ErrNoCapacity) && ctx.Err() == nil; count *= 2 {
		if evicted := t.evict(filepath.Dir(t.directory), count); !t.sweep(ctx, false) && !evicted {
			break
		}
		err = do()
	}
	return err
}

// evict evicts the oldest entries on the file system of a path, and reports whether there were any.
func (t *Trash) evict(path string, count int) (found bool) {
	device := deviceOf(path)
	t.mu.Lock()
	defer t.mu.Unlock()
	for range count {
		var oldest *entry
		for _, e := range t.entries {
			if e.canMakeRoomOn(device) && (oldest == nil || e.deleted.Before(oldest.deleted)) {
				oldest = e
			}
		}
		if oldest == nil {
			break
		}
		t.logger.Warn("the disk is short of space, so deleted data is erased early", "deletion", oldest.id, "disk", path)
		if err := t.condemn(t.path(oldest), oldest.name()+evictedSuffix); err != nil {
			t.logger.Error("cannot erase deleted data", "deletion", oldest.id, "error", err)
			break
		}
		oldest.evicted, t.unreported, found = true, true, true
	}
	return found
}

// sweep erases all debris, and reports whether there was any. In the background it does not wait
// for that, so that a large tree does not delay the checks of the free space.
func (t *Trash) sweep(ctx context.Context, background bool) (found bool) {
	t.mu.Lock()
	found = len(t.debris) > 0
	t.mu.Unlock()
	if !found {
		return false
	}
	select {
	case t.sweeping <- struct{}{}:
	default:
		if background {
			return true // the sweep in progress continues with newer debris
		}
		select {
		case t.sweeping <- struct{}{}:
		case <-ctx.Done():
			return true
		}
	}
	done := make(chan struct{})
	go func() { // os.RemoveAll cannot be cancelled, and the next launcher continues it
		defer close(done)
		t.eraseDebris()
	}()
	if !background {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return true
}

// eraseDebris erases all debris, and then releases t.sweeping. The next launcher retries any
// failures.
func (t *Trash) eraseDebris() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.debris) > 0 {
		name := t.debris[0]
		t.mu.Unlock()
		if err := erase(filepath.Join(t.directory, name), strings.HasSuffix(name, goneSuffix)); err != nil {
			t.logger.Error("cannot erase deleted data", "directory", filepath.Join(t.directory, name), "error", err)
		}
		t.mu.Lock()
		t.debris = t.debris[1:]
	}
	<-t.sweeping
}

// annexed returns the parts of an entry's directory that are on other file systems.
func annexed(directory string) (parts []string) {
	found, _ := os.ReadDir(directory) // it may have been undeleted
	for _, one := range found {
		if isPart(one.Name()) && one.Type() == fs.ModeSymlink {
			parts = append(parts, resolve(filepath.Join(directory, one.Name())))
		}
	}
	return parts
}

// erase removes the content of an entry's directory, with its parts on other file systems.
func erase(directory string, itself bool) error {
	found, err := os.ReadDir(directory)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, one := range found {
		path := filepath.Join(directory, one.Name())
		if isPart(one.Name()) {
			if failed := os.RemoveAll(resolve(path)); failed != nil {
				err = errors.Join(err, failed)
				continue
			}
		}
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err == nil && itself {
		err = os.RemoveAll(directory)
	}
	return err
}

// disk identifies a file system, with a permanent directory on it.
type disk struct {
	device uint64
	path   string
}

func (t *Trash) diskOf(e *entry) disk {
	path := filepath.Dir(t.directory)
	if target, err := os.Readlink(filepath.Join(t.path(e), "0")); err == nil {
		path = filepath.Dir(target)
	}
	return disk{deviceOf(path), path}
}

// deviceOf is zero if the path does not exist.
func deviceOf(path string) uint64 {
	var stat unix.Stat_t
	_ = unix.Stat(path, &stat)
	return uint64(stat.Dev)
}

// space describes a file system's usage. The inode counts are zero if inodes are unlimited.
type space struct{ size, free, inodes, freeInodes int64 }

func spaceOf(path string) (space, error) {
	var stat unix.Statfs_t
	err := unix.Statfs(path, &stat)
	unit := int64(stat.Bsize)
	return space{int64(stat.Blocks) * unit, int64(stat.Bavail) * unit, int64(stat.Files), int64(stat.Ffree)}, err
}

// lacks reports whether writing bytes requires eviction.
func (s space) lacks(bytes int64) bool {
	return s.free-bytes < min(s.size/10, maxReserve) || s.freeInodes < s.inodes/100
}

func flush(path string) {
	if directory, err := os.Open(path); err == nil {
		_ = unix.Syncfs(int(directory.Fd())) // after an error, the free space is merely underestimated
		directory.Close()
	}
}
