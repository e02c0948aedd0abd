package worker

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
)

// This file captures and reads file systems that are in Ceph.

// withClones clones the capture's volumes in Ceph. during calls c.instant at the moment that the
// clones must show.
func (c *fileCapture) withClones(ctx context.Context, during func() error) (copies []copied, err error) {
	if len(c.inCeph) == 0 {
		c.instant = func(context.Context) error { return nil }
		return nil, during()
	}
	remote, err := c.ceph()
	if err != nil {
		return nil, err
	}
	clones, err := remote.Clone(ctx, c.to.id, volumesOf(c.inCeph), func(instant func(context.Context) error) error {
		c.instant = instant
		return during()
	})
	for k, clone := range clones {
		part := c.inCeph[k]
		part.ID, part.Bytes = clone.Place.RBD.Image, clone.Bytes
		copies = append(copies, copied{part, clone.Place})
	}
	return copies, err
}

// flushMounts writes cached changes to Ceph, which shortens the pause that follows.
func (c *fileCapture) flushMounts(ctx context.Context) error {
	for _, part := range c.inCeph {
		remote, err := c.ceph()
		if err == nil {
			err = remote.Flush(ctx, part.Volume)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func volumesOf(parts []cluster.Part) (ids []string) {
	for _, part := range parts {
		ids = append(ids, part.Volume)
	}
	return ids
}

// readClone calls read with the directory of a file system's clone.
func (j job) readClone(ctx context.Context, clone string, read func(directory string) error) error {
	remote, err := j.ceph()
	if err != nil {
		return err
	}
	return remote.ReadClone(ctx, clone, read)
}
