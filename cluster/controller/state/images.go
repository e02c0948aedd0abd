package state

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// MeantImage is the uploaded image that a workload names; false if the name means something else.
func MeantImage(r store.Reader, owner, name string) (cluster.Image, bool) {
	if !cluster.ValidImageName(name) {
		return cluster.Image{}, false
	}
	image, err := Images.Find(r, owner, name)
	return image, err == nil
}

// resolveImage is the content that instances of a workload start from; nil when the workload names
// no uploaded image but something that nodes find themselves.
func resolveImage(r store.Reader, workload cluster.Workload) (*cluster.ImageContent, error) {
	image, found := MeantImage(r, workload.Tenant, workload.Spec.Image)
	switch {
	case workload.Spec.BootsFromVolume():
		return nil, nil
	case !found && workload.Spec.Kind == cluster.KindVM:
		return nil, cluster.About("image", workload.Spec.Image, fmt.Errorf("workload %q: %w: there is no image %s; upload it with `ciao create image`", workload.Name, cluster.ErrNotFound, workload.Spec.Image))
	case !found:
		return nil, nil
	case image.State != cluster.ImageActive:
		return nil, fmt.Errorf("workload %q: %w: the content of image %s is not complete; upload the rest of it", workload.Name, cluster.ErrConflict, image.Name)
	case !image.Format.Suits(workload.Spec.Kind):
		return nil, fmt.Errorf("workload %q: %w: image %s is %s, from which no %s starts; use one that is %s",
			workload.Name, cluster.ErrInvalid, image.Name, image.Format, workload.Spec.Kind, suitable(workload.Spec.Kind))
	}
	content := image.Content()
	return &content, nil
}

func suitable(kind cluster.Kind) string {
	var formats []string
	for _, format := range cluster.ImageFormats() {
		if format.Suits(kind) {
			formats = append(formats, string(format))
		}
	}
	return strings.Join(formats, " or ")
}

// findVolumeImage is Images.Find, but all of a tenant's own images together cost the transaction
// one operation: the row of its usage, which the deletion of an image changes.
func findVolumeImage(r store.Reader, scope, ref string) (cluster.Image, error) {
	if scope != Operator {
		byID, own := cluster.ValidID(ref), Images.InScope(r, scope, ByName, ref)
		if byID {
			own = Images.By(r, ByTenant, scope)
		}
		for image := range own {
			if !byID || image.ID == ref {
				_, _ = Usages.Get(r, scope)
				return image, nil
			}
		}
	}
	return Images.Find(r, scope, ref)
}

// BeginAsImage makes a volume a copy of an image that the scope may see.
func BeginAsImage(r store.Reader, volume *cluster.Volume, scope, ref string) error {
	image, err := findVolumeImage(r, scope, ref)
	switch {
	case err != nil:
		return err
	case image.State != cluster.ImageActive:
		return fmt.Errorf("image %q: %w: its content is not complete; upload the rest of it", ref, cluster.ErrConflict)
	case image.Format.VolumeContent() == "":
		return fmt.Errorf("image %q: %w: a volume cannot be copied from %s; use qcow2, raw or tar", ref, cluster.ErrInvalid, image.Format)
	}
	content := image.Content()
	volume.Image, volume.Content = &content, image.Format.VolumeContent()
	if volume.Content == cluster.ContentDisk {
		volume.Architecture = image.Architecture
	}
	return Enlarge(volume, mebibytes(max(image.DiskBytes, image.Bytes)), "image "+image.Name)
}

// Enlarge gives a volume at least the size of what it is a copy of.
func Enlarge(volume *cluster.Volume, least int64, of string) error {
	if volume.SizeMiB == 0 {
		volume.SizeMiB = least
	}
	if volume.SizeMiB < least {
		return fmt.Errorf("%w: %s has %d MiB; a volume that is copied from it must be at least as large", cluster.ErrInvalid, of, least)
	}
	return nil
}

func mebibytes(bytes int64) int64 { return max(1, (bytes+1<<20-1)>>20) }
