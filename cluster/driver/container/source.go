package container

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
)

// Bounds of an image's configuration. The engine makes a volume for each VOLUME, and copies the
// labels into every event and every list of containers.
const (
	maxImageVolumes     = 64
	maxImageVolumePath  = 255
	maxImageConfigBytes = 256 << 10
)

// source is what a new container is made from: the workload's image, or the instance's kept image.
type source struct {
	reference string
	declared  []string // the image's VOLUME paths, as written
	kept      keptRecord
	isKept    bool
}

func (d *Driver) sourceOf(ctx context.Context, instance driver.Instance, progress func(step, message string)) (source, error) {
	kept, err := d.keptSource(ctx, instance.ID)
	if err != nil || kept.isKept {
		return kept, err
	}
	base, err := d.baseImage(ctx, instance, progress)
	if err != nil {
		return source{}, err
	}
	if err := checkImage(base); err != nil {
		return source{}, fmt.Errorf("image %s: %w: %w", instance.Spec.Image, cluster.ErrInvalid, err)
	}
	return source{reference: d.reference(instance), declared: declaredBy(base)}, nil
}

func (d *Driver) inspectImage(ctx context.Context, reference string) (image.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	return d.engine.ImageInspect(ctx, reference)
}

func declaredBy(found image.InspectResponse) []string {
	if found.Config == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(found.Config.Volumes))
}

// checkImage refuses an image whose configuration would burden the engine, which tenants share.
func checkImage(found image.InspectResponse) error {
	declared := declaredBy(found)
	if len(declared) > maxImageVolumes {
		return fmt.Errorf("it declares %d volumes; build it with at most %d", len(declared), maxImageVolumes)
	}
	for _, path := range declared {
		if len(path) > maxImageVolumePath {
			return fmt.Errorf("it declares a volume with a path of %d bytes; build it with at most %d", len(path), maxImageVolumePath)
		}
	}
	config, err := json.Marshal(found.Config)
	if len(config) > maxImageConfigBytes {
		return fmt.Errorf("its labels, variables and other settings take %d KiB; build it with at most %d KiB", len(config)>>10, maxImageConfigBytes>>10)
	}
	return err
}
