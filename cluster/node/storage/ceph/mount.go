package ceph

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/statefile"
)

var _ storage.Mounter = (*Driver)(nil)

// mount is a mounted volume. Driver.mu guards it, and its exported fields are in its mapping's
// record.
type mount struct {
	Device string   `json:"device"`
	Token  uint64   `json:"token"`
	Users  []string `json:"users"` // replaced, never modified

	probing time.Time // since when a test write is in progress
	closing time.Time // since when it is being unmounted
	broken  bool
}

func (m mount) stalled() time.Duration {
	if since := cmp.Or(m.probing, m.closing); !since.IsZero() {
		return time.Since(since)
	}
	return 0
}

// mountOf returns a copy of a volume's mount.
func (d *Driver) mountOf(id string) (mount, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m := d.mounted[id]; m != nil {
		return *m, true
	}
	return mount{}, false
}

// AdoptMounts lets the driver mount volumes for the node with a mark. It takes over the complete
// mounts of an earlier process without touching them, and removes its other mappings in the
// background. Only one process may have the mark. Unless kernel is set, new mounts do not use the
// kernel's RBD driver.
func (d *Driver) AdoptMounts(mark string, kernel bool) error {
	d.root, d.mappers, d.mounted = filepath.Join(mappingsRoot, mark), allMappers, map[string]*mount{}
	if !kernel {
		d.mappers = []mapper{fuseMapper{}}
	}
	all, err := mappingsOf(mark)
	for _, m := range all {
		name := filepath.Base(string(m))
		switch kept, err := statefile.ReadJSON[mount](m.record()); {
		case err == nil:
			d.mounted[name] = &kept
		case !errors.Is(err, fs.ErrNotExist):
			return err
		default:
			unlock, _ := d.locks.Try(name)
			go func() {
				defer unlock()
				_ = m.remove(context.Background()) // Mount tries again
			}()
		}
	}
	return err
}

// locked calls do with the lock of a volume. If ctx ends first, do keeps the lock until it returns,
// so that calls do not pile up on a file system that hangs.
func (d *Driver) locked(ctx context.Context, id string, do func() error) error {
	unlock, err := d.locks.Lock(ctx, id)
	if err != nil {
		return context.Cause(ctx)
	}
	return abandonable(ctx, func() error {
		defer unlock()
		return do()
	})
}

// Mount implements storage.Mounter.
func (d *Driver) Mount(ctx context.Context, id string, token uint64, user string) (storage.Place, error) {
	if err := checkIDs(id); err != nil {
		return storage.Place{}, err
	}
	err := d.locked(ctx, id, func() error {
		m, mounted := d.mountOf(id)
		switch {
		case !mounted:
			return d.mount(ctx, id, token, user)
		case token < m.Token:
			return errTakenOver
		case token == m.Token && m.closing.IsZero():
			// A start on a file system that hangs would block its runtime.
			if err := d.probe(id); err != nil {
				return err
			}
			return d.setUsers(ctx, id, m, append(without(m.Users, user), user))
		case len(without(m.Users, user)) > 0:
			return fmt.Errorf("%w: an earlier user on this node still has it mounted", cluster.ErrUnavailable)
		}
		if err := d.unmount(ctx, id, user); err != nil {
			return err
		}
		return d.mount(ctx, id, token, user)
	})
	if err != nil {
		return storage.Place{}, err
	}
	return d.mapping(id).place(), nil
}

func without(users []string, user string) []string {
	return slices.DeleteFunc(slices.Clone(users), func(other string) bool { return other == user })
}

// mount takes a volume over. Nothing reads the file system before the previous node is fenced, and
// nothing writes to it before this node's client is recorded for the next one.
func (d *Driver) mount(ctx context.Context, id string, token uint64, user string) error {
	m := d.mapping(id)
	found, err := d.lookWhole(ctx, id)
	if err = cmp.Or(err, found.checkContent(cluster.ContentFiles), m.remove(ctx)); err != nil {
		return err
	}
	var device string
	err = d.whileRoom(ctx, func(ctx context.Context) (err error) {
		if err := d.fence(ctx, id, token); err != nil {
			return err
		}
		device, err = d.mountFenced(ctx, found, token, false)
		return err
	})
	if errors.Is(err, errNeedsRestart) {
		// An offline resize has no journal, so a stop of the instance must not interrupt it.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Hour)
		defer cancel()
		device, err = d.mountFenced(ctx, found, token, true)
	}
	if err != nil {
		return err
	}
	if err := d.setUsers(ctx, id, mount{Device: device, Token: token}, []string{user}); err != nil {
		return errors.Join(err, m.remove(context.WithoutCancel(ctx)))
	}
	return nil
}

// mountFenced maps, checks and mounts an image, and returns its device.
func (d *Driver) mountFenced(ctx context.Context, found image, token uint64, resize bool) (mounted string, err error) {
	m := d.mapping(found.name)
	err = d.withDevice(ctx, m, found.name, false, func(device string) error {
		err := d.confirm(ctx, found.name, token)
		if err == nil {
			err = check(ctx, device)
		}
		if err == nil && resize {
			err = resizeOffline(ctx, device)
		}
		if err == nil {
			err = m.mountFiles(ctx, device, false)
		}
		if mounted = device; err != nil {
			return err
		}
		m.createProbe(ctx)
		if err := fit(ctx, device, m.point(), found.volumeMiB()); !resize || !errors.Is(err, errNeedsRestart) {
			return err
		}
		return nil // a volume that is still too small is better than none
	})
	return mounted, err
}

// setUsers records a mount with its users, unless ctx has ended: the caller may have returned, and
// would never remove a new user.
func (d *Driver) setUsers(ctx context.Context, id string, m mount, users []string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	m.Users = users
	if err := statefile.WriteJSON(d.mapping(id).record(), m, false); err != nil {
		return fmt.Errorf("%w: record the mount: %w", cluster.ErrUnavailable, err)
	}
	d.mounted[id] = cmp.Or(d.mounted[id], &m)
	d.mounted[id].Users = users
	return nil
}

// Unmount implements storage.Mounter. Once it has begun, it continues after ctx has ended.
func (d *Driver) Unmount(ctx context.Context, id, user string) error {
	return d.locked(ctx, id, func() error { return d.unmount(ctx, id, user) })
}

func (d *Driver) unmount(ctx context.Context, id, user string) error {
	ctx = context.WithoutCancel(ctx)
	m, _ := d.mountOf(id)
	if !slices.Contains(m.Users, user) {
		return nil
	}
	var lost error
	if d.mapping(id).mounted() {
		switch err := d.mapping(id).sync(ctx); {
		case m.broken || isIOError(err):
			lost = storage.ErrWritesLost
		case err != nil:
			return err
		}
	}
	if len(m.Users) > 1 {
		return cmp.Or(d.setUsers(ctx, id, m, without(m.Users, user)), lost)
	}
	d.mu.Lock()
	d.mounted[id].closing = time.Now()
	d.mu.Unlock()
	if err := d.mapping(id).remove(ctx); err != nil {
		return err
	}
	if lost == nil {
		ctx, cancel := context.WithTimeout(ctx, releaseLimit)
		defer cancel()
		_ = d.forgetHolders(ctx, id, m.Token) // or the next node blocklists them
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.mounted, id)
	return lost
}

// Flush writes a volume's cached changes to Ceph, if it is mounted.
func (d *Driver) Flush(ctx context.Context, id string) error {
	return d.locked(ctx, id, func() error {
		if _, mounted := d.mountOf(id); !mounted {
			return nil
		}
		return cluster.Wrap(d.mapping(id).sync(ctx), "flush volume %s", id)
	})
}
