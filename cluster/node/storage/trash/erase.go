package trash

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

const (
	// checkEvery is the interval between checks of the free space, while the trash has entries.
	checkEvery = 200 * time.Millisecond
	// shutdownWait is how long Run waits for erasing to finish when it stops.
	shutdownWait = 2 * time.Second
	// lateness lets the controller expire an entry first, and a last-minute undelete finish.
	lateness = 10 * time.Minute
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

// expire removes the entries that have expired, and reports whether the trash is then empty.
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

// evict evicts the oldest entry on the file system of a path, and reports whether there was one.
// It skips the entries that spared selects, unless that is nil.
func (t *Trash) evict(path string, spared func(*entry) bool) bool {
	device := usage.Device(path)
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := t.victim(device, spared)
	if oldest == nil {
		return false
	}
	t.logger.Warn("low disk space; erasing deleted data early", "deletion", oldest.id, "disk", path)
	if err := t.condemn(t.path(oldest), oldest.name()+evictedSuffix); err != nil {
		t.logger.Error("cannot erase deleted data", "deletion", oldest.id, "error", err)
		return false
	}
	oldest.evicted, t.unreported = true, true
	return true
}

// hasVictim reports whether evict would find an entry.
func (t *Trash) hasVictim(path string, spared func(*entry) bool) bool {
	device := usage.Device(path)
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.victim(device, spared) != nil
}

// victim returns the entry to evict next, or nil. t.mu is held.
func (t *Trash) victim(device uint64, spared func(*entry) bool) (oldest *entry) {
	for _, e := range t.entries {
		if e.canMakeRoomOn(device) && (oldest == nil || e.deleted.Before(oldest.deleted)) && (spared == nil || !spared(e)) {
			oldest = e
		}
	}
	return oldest
}

// sweep erases all debris, and reports whether there was any. If background is set, it returns
// without waiting, so that a large tree does not delay the checks of the free space.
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
