package local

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
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Home is the directory of a node's volumes, which may be on a disk of its own. Once it holds data,
// it is marked, so that an empty mount point is never mistaken for it:
//
//	DIRECTORY/.disk.ID   the mark
//	DIRECTORY/.accept    created by an operator: use this directory, whatever it holds
//	DIRECTORY.json       the expected mark, outside the disk
//	DIRECTORY.absent/    holds the lock and the caches while the disk is absent
type Home struct {
	Directory string
	// InUse reports whether the node is known to have volumes. It protects a directory that an
	// earlier release has left unmarked.
	InUse func() bool
}

const (
	markPrefix = ".disk."
	acceptFile = ".accept"
	watchEvery = 2 * time.Second
)

// ErrAbsent means that the driver cannot tell which volumes the node has. Tenants see it, so it
// names no path.
var ErrAbsent = cluster.WithCause(fmt.Errorf("%w: the disk of the node's volumes is not mounted", cluster.ErrUnavailable), cluster.CauseDisk)

type homeRecord struct {
	ID string `json:"id"`
	// OwnDisk tells the disk from an old copy that was left beneath its mount point.
	OwnDisk bool `json:"own_disk,omitempty"`
}

func (h Home) record() string  { return h.Directory + ".json" }
func (h Home) standIn() string { return h.Directory + ".absent" }

// Open is like [Open]. If the disk is absent, it writes nothing into the directory, and returns a
// driver whose operations on volumes fail with [ErrAbsent].
func (h Home) Open() (*Driver, error) {
	directory := h.Directory
	if !h.present() {
		directory = h.standIn()
		_ = os.Mkdir(h.Directory, 0o711) // both remedies need it, and it usually exists
	}
	d, err := Open(directory)
	if err != nil {
		return nil, err
	}
	if d.home = h; directory == h.Directory {
		// A launcher must start on a full disk. Watch retries the mark.
		_, _ = h.mark(), os.RemoveAll(h.standIn())
	}
	return d, nil
}

func (h Home) present() bool {
	if h.has(acceptFile) {
		return true
	}
	expected, err := statefile.ReadJSON[homeRecord](h.record())
	if errors.Is(err, fs.ErrNotExist) {
		_, err := os.Lstat(h.standIn()) // an earlier launcher has missed the disk
		return h.holdsData() || err != nil && !h.InUse()
	}
	return err == nil && h.has(markPrefix+expected.ID) && (!expected.OwnDisk || h.onOwnDisk())
}

func (h Home) has(name string) bool {
	_, err := os.Lstat(filepath.Join(h.Directory, name))
	return err == nil
}

// holdsData reports whether the directory has a volume, or an area that is not empty.
func (h Home) holdsData() bool {
	entries, _ := os.ReadDir(h.Directory) // a missing directory is empty
	return slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		if entry.Name()[0] != '.' {
			return cluster.ValidID(entry.Name())
		}
		inside, _ := os.ReadDir(filepath.Join(h.Directory, entry.Name()))
		return len(inside) > 0
	})
}

// onOwnDisk reports whether the directory is a mount point, or a link to another file system.
func (h Home) onOwnDisk() bool {
	var stat unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, h.Directory, 0, 0, &stat) == nil && stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 ||
		usage.Device(h.Directory) != usage.Device(filepath.Dir(h.Directory))
}

// mark records the present directory as the node's. An empty one stays unmarked, so that a new node
// can be given a disk. An accepted one gets a new id, because the disk that it replaces may return.
func (h Home) mark() error {
	old, err := statefile.ReadJSON[homeRecord](h.record())
	now, accepted := homeRecord{old.ID, old.OwnDisk || h.onOwnDisk()}, h.has(acceptFile)
	switch {
	case accepted, errors.Is(err, fs.ErrNotExist) && h.holdsData():
		now = homeRecord{rand.Text(), h.onOwnDisk()}
		if err := statefile.Write(filepath.Join(h.Directory, markPrefix+now.ID), nil, true); err != nil {
			return err
		}
	case err != nil, now == old:
		return nil
	}
	if err := statefile.WriteJSON(h.record(), now, true); err != nil || !accepted {
		return err
	}
	return errors.Join(os.Remove(filepath.Join(h.Directory, acceptFile)), statefile.SyncDirectory(h.Directory))
}

// Present returns [ErrAbsent] unless the driver has the directory of its [Home] open.
func (d *Driver) Present() error {
	if d.home.Directory == "" {
		return nil
	}
	opened, _ := d.lock.Stat() // SameFile is false after an error
	if now, _ := os.Stat(d.home.Directory); !os.SameFile(opened, now) {
		return ErrAbsent
	}
	return nil
}

// Problem tells an operator what to do if the driver was opened without its disk, and is otherwise
// empty. It does no I/O.
func (d *Driver) Problem() string {
	if d.directory != d.home.standIn() {
		return ""
	}
	return fmt.Sprintf("the disk of %s is not mounted; mount it, or if it is lost or was replaced, run `sudo touch %q` on that machine and restore any missing volumes from backups",
		d.home.Directory, filepath.Join(d.home.Directory, acceptFile))
}

// Watch keeps the driver's [Home] marked until ctx ends. It returns an error when a disk has been
// mounted, unmounted or accepted there. The caller must then open the home again.
func (d *Driver) Watch(ctx context.Context) error {
	for wait.Sleep(ctx, watchEvery) == nil {
		absent := d.Problem() != ""
		if absent && d.home.present() || !absent && d.Present() != nil {
			return fmt.Errorf("the disk of %s has changed, so the launcher restarts", d.home.Directory)
		}
		if !absent {
			_ = d.home.mark() // the next round retries
		}
	}
	return nil
}
