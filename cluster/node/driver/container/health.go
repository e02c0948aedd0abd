package container

import (
	"context"
	"slices"

	cerrdefs "github.com/containerd/errdefs"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

var _ driver.ImageChecker = (*Driver)(nil)

// ImageCheck implements driver.ImageChecker. It reads the image, because the container's own
// configuration turns the engine's checks off.
func (d *Driver) ImageCheck(ctx context.Context, id string) (cluster.Health, error) {
	found, err := d.existing(ctx, id)
	if err != nil {
		return cluster.Health{}, err
	}
	image, err := d.images.describeImage(ctx, found.Image)
	if err != nil && !cerrdefs.IsNotFound(err) { // containerd's store lets an operator remove it
		return cluster.Health{}, classify("read the health check of the image", err)
	}
	if image.Config == nil || image.Config.Healthcheck == nil || len(image.Config.Healthcheck.Test) < 2 {
		return cluster.Health{}, nil
	}
	check, shell := image.Config.Healthcheck, image.Config.Shell
	if len(shell) == 0 {
		shell = []string{"/bin/sh", "-c"}
	}
	h := cluster.Health{
		Interval:    cluster.Duration(check.Interval),
		Timeout:     cluster.Duration(check.Timeout),
		Retries:     check.Retries,
		StartPeriod: cluster.Duration(check.StartPeriod),
	}
	switch check.Test[0] {
	case "CMD":
		h.Command = check.Test[1:]
	case "CMD-SHELL":
		h.Command = slices.Concat(shell, check.Test[1:])
	}
	return h, nil
}
