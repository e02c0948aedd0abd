package ceph

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// Mounts implements storage.Mounter.
func (d *Driver) Mounts() (all []storage.Mount) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, m := range d.mounted {
		one := storage.Mount{ID: id, Token: m.Token, Users: m.Users, Stalled: m.stalled(), Broken: m.broken}
		if m.closing.IsZero() { // otherwise this call could be the one that completes the unmount
			bytes, full := measure(d.mapping(id).point())
			one.UsedMiB, one.Full = max((bytes+1<<20-1)>>20, 1), full // zero means unmeasured
		}
		all = append(all, one)
	}
	return all
}

// CheckMounts implements storage.Mounter.
func (d *Driver) CheckMounts() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, m := range d.mounted {
		if m.stalled() == 0 && !m.broken {
			go d.probe(id)
		}
	}
}

// createProbe allocates the block for test writes, so that they also work on a full volume. A
// repair may have removed it.
func (m mapping) createProbe(ctx context.Context) {
	_ = m.writeProbe(ctx, "notrunc") // the volume works without it
}

// writeProbe avoids oflag=direct, with which the dd of uutils fails, or writes only to the cache.
func (m mapping) writeProbe(ctx context.Context, conversions string) error {
	return system(ctx, "dd", "if=/dev/zero", "of="+m.probe(), "oflag=dsync", "conv="+conversions, "bs=4096", "count=1", "status=none")
}

// probe overwrites one block of a mounted volume, through all caches. It blocks while Ceph does.
func (d *Driver) probe(id string) error {
	d.mu.Lock()
	m := d.mounted[id]
	if m == nil {
		d.mu.Unlock()
		return nil
	}
	m.probing = cmp.Or(m.probing, time.Now())
	d.mu.Unlock()
	at := d.mapping(id)
	err := at.writeProbe(context.Background(), "notrunc,nocreat")
	d.mu.Lock()
	defer d.mu.Unlock()
	// Other errors, such as a lack of memory, say nothing about the volume.
	if m.probing, m.broken = (time.Time{}), m.broken || m.closing.IsZero() && (isIOError(err) || !at.mounted()); m.broken {
		return fmt.Errorf("%w: it has had I/O errors, and is mounted again once its users have stopped", cluster.ErrUnavailable)
	}
	return nil
}
