// Package trash deletes a node's data: volumes, and the disks and directories of instances. It
// keeps them for a while, so that a deletion can be undone. Discarding is a rename, and erasing
// happens in the background: when an entry is purged, has expired, or is the oldest on a disk that
// is short of space. Every step survives a kill. Start reading at [Trash.DiscardVolume].
package trash

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Trash is an area beside the volumes. ID is that of a cluster.Deletion, and the times are Unix
// nanoseconds:
//
//	ID.DELETED.EXPIRES/               a volume's directory, with its tenant in deletion.json
//	ID.DELETED.EXPIRES/deletion.json  or an instance, and the list of its parts
//	ID.DELETED.EXPIRES/0, 1, …        its parts; a symbolic link if one is on another file system
//	ID.DELETED.EXPIRES.pinned/        like the above, but never evicted
//	ID.DELETED.EXPIRES.evicted/       erased early; the empty directory stays, so that controllers learn of it
//	ID.DELETED.EXPIRES.gone/          being erased
//
// A nil Trash holds nothing.
type Trash struct {
	volumes   *local.Driver
	directory string
	logger    *slog.Logger
	statfs    func(path string) (space, error)
	wake      chan struct{} // for Run
	sweeping  chan struct{} // held while files are erased
	copies    atomic.Int32  // running calls of Spare

	freed atomic.Pointer[chan struct{}] // see Freeing

	mu         sync.Mutex
	entries    map[string]*entry // by id
	byInstance map[string]*entry // the newest of each
	debris     []string          // names of the directories that are waiting to be erased
	unreported bool              // an entry was evicted

	discarded map[string]cluster.Deletion // by instance, until OfInstance is called; they list no parts

	protects func(disk, tenant string) bool // see Protect

	freeCaches func(ctx context.Context, path string, short func() bool) // see BeforeEvicting
}

type entry struct {
	id               string
	deleted, expires time.Time
	evicted, pinned  bool
	tenant           string // empty if unknown
	instance         string
	image            string     // the digest of the cached image that its disk has a symbolic link to
	disk             fileSystem // holds its data
	holds            int        // calls that are filling or restoring it
}

const (
	area          = "trash"
	evictedSuffix = ".evicted"
	pinnedSuffix  = ".pinned"
	goneSuffix    = ".gone"
	recordFile    = "deletion.json"
)

// VolumePart is the id of a deleted volume's only part.
const VolumePart = "."

// Retention says how data is kept.
type Retention struct {
	Period time.Duration
	Pinned bool // it is not evicted when its disk is short of space
}

func newEntry(id string, keep Retention) *entry {
	now := time.Now()
	return &entry{id: id, deleted: now, expires: now.Add(keep.Period), pinned: keep.Pinned}
}

func (e *entry) name() string {
	name := fmt.Sprintf("%s.%d.%d", e.id, e.deleted.UnixNano(), e.expires.UnixNano())
	if e.pinned {
		name += pinnedSuffix
	}
	if e.evicted {
		name += evictedSuffix
	}
	return name
}

func parseEntry(name string) (*entry, bool) {
	name, evicted := strings.CutSuffix(name, evictedSuffix)
	name, pinned := strings.CutSuffix(name, pinnedSuffix)
	fields := strings.Split(name, ".")
	if len(fields) != 3 || !cluster.ValidID(fields[0]) {
		return nil, false
	}
	deleted, first := strconv.ParseInt(fields[1], 10, 64)
	expires, second := strconv.ParseInt(fields[2], 10, 64)
	return &entry{id: fields[0], deleted: time.Unix(0, deleted), expires: time.Unix(0, expires), evicted: evicted, pinned: pinned}, first == nil && second == nil
}

// Open returns the trash of a node's volumes. Nothing is erased until Run or MakeRoom is called.
func Open(volumes *local.Driver, logger *slog.Logger) (*Trash, error) {
	// The first deletion creates the directory, so that a launcher starts on a full disk.
	directory := volumes.AreaPath(area)
	found, err := os.ReadDir(directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open the trash: %w", err)
	}
	t := &Trash{
		volumes:    volumes,
		directory:  directory,
		logger:     cmp.Or(logger, slog.New(slog.DiscardHandler)),
		statfs:     spaceOf,
		freeCaches: func(context.Context, string, func() bool) {},
		wake:       make(chan struct{}, 1),
		sweeping:   make(chan struct{}, 1),
		entries:    map[string]*entry{},
		byInstance: map[string]*entry{},
		discarded:  map[string]cluster.Deletion{},
	}
	for _, one := range found {
		e, ok := parseEntry(one.Name())
		if strings.HasSuffix(one.Name(), goneSuffix) || ok && e.evicted {
			t.debris = append(t.debris, one.Name())
		}
		if ok {
			t.index(e)
		}
	}
	return t, nil
}

// Directory returns the trash's directory, which may not exist.
func (t *Trash) Directory() string { return t.directory }

func (t *Trash) path(e *entry) string { return filepath.Join(t.directory, e.name()) }

// index adds or updates an entry whose directory exists. t.mu is held.
func (t *Trash) index(e *entry) {
	t.entries[e.id], e.disk = e, t.diskOf(e)
	d, err := t.read(e)
	if e.tenant = d.Tenant; err == nil && d.Subject.Instance != nil {
		e.instance = d.Subject.Instance.ID
		if image := d.Subject.Instance.Image; image != nil && t.linksToBase(e, d.Parts) {
			e.image = image.Digest
		}
		if other := t.byInstance[e.instance]; other == nil || other.deleted.Before(e.deleted) {
			t.byInstance[e.instance] = e
		}
	}
	t.poke()
}

// linksToBase reports whether the base of a disk is a symbolic link. That happens if the image
// cache and the instance were on different file systems.
func (t *Trash) linksToBase(e *entry, parts []cluster.Part) bool {
	for _, part := range parts {
		for _, kind := range []storage.RemainingKind{storage.RemainingQcow2Base, storage.RemainingRawBase} {
			if _, err := os.Readlink(filepath.Join(t.path(e), part.ID, string(kind))); err == nil {
				return true
			}
		}
	}
	return false
}

// NeedsImage reports whether a deleted disk can be undeleted only while the node caches an image.
func (t *Trash) NeedsImage(digest string) bool {
	if t == nil || digest == "" {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if e.image == digest && !e.evicted {
			return true
		}
	}
	return false
}

func (t *Trash) read(e *entry) (cluster.Deletion, error) {
	return statefile.ReadJSON[cluster.Deletion](filepath.Join(t.path(e), recordFile))
}

func (t *Trash) poke() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// OfInstance returns an instance's newest deletion that is still in the trash. If the data was
// erased before the first call, that call returns a deletion without parts.
func (t *Trash) OfInstance(instance string) (cluster.Deletion, bool) {
	if t == nil {
		return cluster.Deletion{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	last, isFirst := t.discarded[instance]
	delete(t.discarded, instance)
	if e := t.entries[last.ID]; isFirst && (e == nil || e.evicted) {
		return last, true
	}
	e := t.byInstance[instance]
	if e == nil || e.evicted {
		return cluster.Deletion{}, false
	}
	d, err := t.read(e)
	return d, err == nil
}

// Evicted lists the deletions that were erased to make room. Each stays listed until its expiry.
func (t *Trash) Evicted() (ids []string) {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, e := range t.entries {
		if e.evicted {
			ids = append(ids, id)
		}
	}
	return ids
}

// Hold protects a deletion, if the trash has it, from eviction and expiry until release is called.
func (t *Trash) Hold(id string) (release func()) {
	if t == nil {
		return func() {}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := cmp.Or(t.entries[id], new(entry))
	e.holds++
	return func() { t.release(e) }
}

// Part returns the directory of a held deletion's part, and whether it is on a different file
// system from the volumes. The caller may rename it. Part returns ErrNotFound if the deletion has
// been erased.
func (t *Trash) Part(deletion, id string) (directory string, elsewhere bool, err error) {
	if id != VolumePart && !isPart(id) {
		return "", false, fmt.Errorf("%w: %.64q is not a part of a deletion", cluster.ErrInvalid, id)
	}
	if t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if e := t.entries[deletion]; e != nil && !e.evicted {
			path := filepath.Join(t.path(e), id)
			return resolve(path), resolve(path) != path, nil
		}
	}
	return "", false, fmt.Errorf("%w: its node no longer has the deleted data; a node erases it early when its disk is short of space", cluster.ErrNotFound)
}

func (t *Trash) release(e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e.holds--
}

func isPart(name string) bool {
	_, err := strconv.ParseUint(name, 10, 16)
	return err == nil
}

// resolve follows the link of a part that is on another file system.
func resolve(part string) string {
	if target, err := os.Readlink(part); err == nil {
		return target
	}
	return part
}

// Purge removes deletions from the trash, and erases their data in the background. It ignores
// unknown ids.
func (t *Trash) Purge(ids ...string) (err error) {
	t.mu.Lock()
	for _, id := range ids {
		if e := t.entries[id]; e != nil {
			err = errors.Join(err, t.remove(e))
		}
	}
	t.mu.Unlock()
	if unsynced := statefile.SyncDirectory(t.directory); !errors.Is(unsynced, fs.ErrNotExist) {
		err = errors.Join(err, unsynced)
	}
	return cluster.Wrap(err, "purge deleted data")
}

// remove drops an entry, and queues its directory for erasing. t.mu is held.
func (t *Trash) remove(e *entry) error {
	if err := t.condemn(t.path(e), e.name()+goneSuffix); err != nil {
		return err
	}
	delete(t.entries, e.id)
	if t.byInstance[e.instance] == e {
		delete(t.byInstance, e.instance)
	}
	return nil
}

// condemn renames a directory, if it exists, to a name that marks it for erasing. t.mu is held.
func (t *Trash) condemn(directory, name string) error {
	err := os.Rename(directory, filepath.Join(t.directory, name))
	switch {
	case errors.Is(err, fs.ErrNotExist): // it was undeleted
		return nil
	case isFull(err): // even the new name needs space
		return erase(directory, true)
	case err == nil:
		t.debris = append(t.debris, name)
		t.poke()
	}
	return err
}

// Count returns the number of deletions in the trash of a volumes directory.
func Count(volumes string) (count int) {
	found, _ := os.ReadDir(filepath.Join(volumes, "."+area)) // a missing one is empty
	for _, one := range found {
		if e, ok := parseEntry(one.Name()); ok && !e.evicted {
			count++
		}
	}
	return count
}

// Remove erases the trash in a volumes directory, including its parts on other file systems. The
// node's launcher must have stopped permanently.
func Remove(volumes string) (err error) {
	directory := filepath.Join(volumes, "."+area)
	found, _ := os.ReadDir(directory) // RemoveAll reports an error
	for _, one := range found {
		if one.IsDir() {
			err = errors.Join(err, erase(filepath.Join(directory, one.Name()), true))
		}
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(directory)
}
