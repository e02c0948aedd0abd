package ceph

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// probed is the name of an image that never exists, because volumes are named by their ids.
const probed = "ciao-probe"

// probeLimit also covers a Ceph whose monitors answer, but whose OSDs do not.
const probeLimit = 15 * time.Second

// Probe implements storage.Prober. It checks that QEMU has the driver for RBD, and that Ceph lets
// the user read images.
func (d *Driver) Probe(ctx context.Context) error {
	// The error says which of the two is missing. QEMU also lists drivers that are not installed.
	_, err := d.run(ctx, "qemu-img", []string{"info", "--image-opts", "driver=rbd,pool=none,image=none,conf=/nowhere"}, nil)
	if errors.Is(err, cluster.ErrInvalid) || ctx.Err() != nil {
		return fmt.Errorf("volumes in Ceph: %w", err)
	}
	// Looking at one image is quick, and it is all that a user of one namespace may do.
	limit := d.scaled(probeLimit)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w: cannot reach Ceph: no answer within %s", cluster.ErrUnavailable, limit))
	defer cancel()
	if _, err := d.rbd(ctx, "info", d.spec(probed)); err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return fmt.Errorf("volumes in Ceph: %w", err)
	}
	return nil
}
