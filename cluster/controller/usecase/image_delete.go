package usecase

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// DeleteImage deletes an image that nothing uses (else ErrConflict), and its content if no other
// image has the same.
func (c *Controller) DeleteImage(ctx context.Context, scope, ref string, match ...Tag) error {
	err := c.update(ctx, func(tx store.Tx) error {
		image, err := findOwn(tx, state.Images, scope, ref, match...)
		if err != nil {
			return err
		}
		event := cluster.Event{Severity: cluster.Info, Tenant: image.Tenant, Reason: "ImageDeleted", Message: "Image " + image.Name + " was deleted."}
		return errors.Join(unusedImage(tx, image), state.Images.Remove(tx, image), state.PutEvent(tx, event))
	})
	if err != nil {
		return err
	}
	return c.SweepImages(ctx)
}

// unusedImage refuses an image that an instance, a workload or a new volume starts from, and names
// one of them.
func unusedImage(r store.Reader, image cluster.Image) error {
	for instance := range visible(r, Operator) {
		if instance.Image != nil && instance.Image.ID == image.ID {
			return usedImage(image, "instance", instance.Name)
		}
	}
	for j := range state.Jobs.All(r) {
		if slices.Contains(state.ImageIDs(j.Recipe), image.ID) {
			return usedImage(image, "job", j.Name)
		}
	}
	for s := range state.ServicesUsing(r, image.ID) {
		return usedImage(image, "the current or previous revision of service", s.Name)
	}
	if err := unnamedImage(r, image); err != nil {
		return err
	}
	for volume := range toBeMade(r) {
		if volume.Image != nil && volume.Image.ID == image.ID {
			return usedImage(image, "volume", state.VolumeName(volume))
		}
	}
	return nil
}

// unnamedImage refuses an image that a workload names.
func unnamedImage(r store.Reader, image cluster.Image) error {
	for workload := range state.Workloads.All(r) {
		for _, name := range imagesOf(workload.Spec) {
			if (name == image.Name || name == image.ID) && means(r, workload, name, image) {
				return usedImage(image, "workload", workload.Name)
			}
		}
	}
	return nil
}

// means reports whether a name in a workload resolves to an image.
func means(r store.Reader, workload cluster.Workload, name string, image cluster.Image) bool {
	meant, found := state.MeantImage(r, workload.Tenant, name)
	return found && meant.ID == image.ID
}

func usedImage(image cluster.Image, what, name string) error {
	return fmt.Errorf("image %q: %w: %s %s starts from it; delete that first", image.Name, cluster.ErrConflict, what, name)
}

// imagesOf are the names of images in a workload.
func imagesOf(spec cluster.WorkloadSpec) []string {
	names := []string{spec.Image}
	for _, v := range spec.Volumes {
		names = append(names, v.Image)
	}
	return names
}

// toBeMade yields the volumes that are not created on a node yet.
func toBeMade(r store.Reader) iter.Seq[cluster.Volume] {
	return func(yield func(cluster.Volume) bool) {
		for volume := range state.Volumes.All(r) {
			if !volume.Made && !yield(volume) {
				return
			}
		}
		for batch := range state.Batches.All(r) {
			for _, volume := range batch.Volumes {
				if !yield(volume) {
					return
				}
			}
		}
	}
}

// SweepImages removes contents and uploads that belong to no image. Deleting an image does that
// too. A controller calls it at its start, because one that was killed may have left some.
func (c *Controller) SweepImages(ctx context.Context) error {
	if c.blobs == nil {
		return nil
	}
	return c.blobs.Sweep(ctx, func() (map[string]bool, error) {
		// Another controller that shares the directory may have committed an image just now.
		if err := c.store.Sync(ctx); err != nil {
			return nil, err
		}
		return read(ctx, c, func(r store.Reader) (map[string]bool, error) {
			inUse := map[string]bool{}
			for image := range state.Images.All(r) {
				if image.State == cluster.ImageUploading {
					inUse[image.ID] = true
				}
				if image.Verified() {
					inUse[image.Digest] = true
				}
			}
			return inUse, nil
		})
	})
}

// trySweep sweeps after a request that has its own result. What stays goes with the next sweep.
func (c *Controller) trySweep(ctx context.Context) {
	if err := c.SweepImages(ctx); err != nil {
		c.logger.Warn("cannot remove the contents of deleted images", "error", err)
	}
}
