package container

import (
	"context"
	"fmt"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster/driver"
)

// baseImage finds the image that the workload names, and fetches it if the engine lacks it.
func (d *Driver) baseImage(ctx context.Context, instance driver.Instance, progress func(step, message string)) (image.InspectResponse, error) {
	for {
		found, err := d.inspectImage(ctx, d.reference(instance))
		if !cerrdefs.IsNotFound(err) {
			return found, classify("look up the image "+instance.Spec.Image, err)
		}
		if err := d.fetch(ctx, instance, progress); err != nil {
			return found, fmt.Errorf("image %s: %w", instance.Spec.Image, err)
		}
	}
}
