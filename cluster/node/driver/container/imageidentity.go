package container

import (
	"context"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// IdentifyImage identifies the workload's image in an instance's container or, if there is none,
// the image that Create would use. It pulls nothing, and returns nil if the engine has neither.
// Results from two nodes have an element in common if the images are the same.
func (d *Driver) IdentifyImage(ctx context.Context, instance driver.Instance) ([]string, error) {
	found, known, err := d.inspect(ctx, instance.ID)
	if err != nil {
		return nil, err
	}
	_, named, usable, err := d.images.usableImage(ctx, instance)
	if err != nil {
		return nil, err
	} else if !usable {
		named = image.InspectResponse{}
	}
	if !known || !d.owns(found.Config.Labels) || isProbe(found) {
		return identities(named), nil
	}
	running, err := d.images.inspectImage(ctx, found.Image)
	if cerrdefs.IsNotFound(err) { // containerd's store lets an operator remove it
		return []string{found.Image}, nil
	} else if err != nil {
		return nil, classify("look up the image of instance "+instance.ID, err)
	}
	if found.Config.Image == d.keptImage(instance.ID) {
		return baseIdentities(running, named), nil
	}
	return identities(running), nil
}

// DeclaredVolumes returns the absolute VOLUME paths of the image that a new container of an
// instance would use. It pulls nothing; known is false if the engine lacks the image.
func (d *Driver) DeclaredVolumes(ctx context.Context, instance driver.Instance) (paths []string, known bool, err error) {
	_, found, usable, err := d.images.usableImage(ctx, instance)
	if err != nil || !usable {
		return nil, false, err
	}
	if found, err = d.images.configs.complete(ctx, found); err != nil {
		return nil, false, classify("image "+instance.Spec.Image, err)
	}
	for _, name := range declaredBy(found) {
		paths = append(paths, absolute(name))
	}
	return paths, true, nil
}

// identities returns an image's id, which depends on the image store, its digests, which only a
// pulled image has, and a hash of its layers, which depends on the architecture.
func identities(found image.InspectResponse) (all []string) {
	if found.ID == "" {
		return nil
	}
	for _, reference := range found.RepoDigests {
		_, digest, _ := strings.Cut(reference, "@")
		all = append(all, digest)
	}
	if len(found.RootFS.Layers) > 0 {
		all = append(all, hashOf(found.RootFS.Layers...))
	}
	return append(all, found.ID)
}

// baseIdentities identifies the image that a kept image was built on, by its lower layers. A
// flattened one has lost them, so the image that has the workload's name now stands in for it.
func baseIdentities(kept, named image.InspectResponse) (all []string) {
	layers, base := kept.RootFS.Layers, named.RootFS.Layers
	for n := 1; n < len(layers); n++ {
		all = append(all, hashOf(layers[:n]...))
	}
	if len(base) >= len(layers) || slices.Equal(base, layers[:len(base)]) {
		all = append(all, identities(named)...)
	}
	return all
}
