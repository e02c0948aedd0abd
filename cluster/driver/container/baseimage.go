package container

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
)

// baseImage finds the image that the workload names, and fetches it if the engine lacks it. An
// image that the instance may not use is treated as missing, so a tenant cannot tell the two apart.
func (d *Driver) baseImage(ctx context.Context, instance driver.Instance, progress func(step, message string)) (image.InspectResponse, error) {
	name := d.reference(instance)
	if err := d.pullAgain(ctx, instance, progress); err != nil {
		return image.InspectResponse{}, fmt.Errorf("image %s: %w", instance.Spec.Image, err)
	}
	for fetched := false; ; fetched = true {
		found, err := d.inspectImage(ctx, name)
		switch {
		case err == nil && (instance.Image != nil || shared(found) && !reserved(name)):
			return found, nil
		case err != nil && !cerrdefs.IsNotFound(err):
			return found, classify("look up the image "+instance.Spec.Image, err)
		case fetched && instance.Image == nil: // only uploaded images go with another container
			err = fmt.Errorf("the node's engine does not have it after the pull: %w", cluster.ErrNotFound)
		default:
			err = d.fetch(ctx, instance, progress)
		}
		if err != nil {
			return image.InspectResponse{}, fmt.Errorf("image %s: %w", instance.Spec.Image, err)
		}
	}
}

// optionalPull is how long an instance waits for a pull that it can do without.
const optionalPull = 5 * time.Second

// pullAgain follows a tag that may have moved, if the instance's service asks for that.
func (d *Driver) pullAgain(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	switch {
	case instance.Image != nil:
	case instance.Spec.Pull == cluster.PullAlways:
		return d.fetch(ctx, instance, progress)
	case instance.Spec.Pull == cluster.PullNewer:
		// A registry that is down must not delay a repair. One that has begun to send is awaited.
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		silence := time.AfterFunc(optionalPull, cancel)
		defer silence.Stop()
		err := d.fetch(ctx, instance, func(step, message string) {
			if strings.HasPrefix(message, "downloading") {
				silence.Stop()
			}
			progress(step, message)
		})
		if err != nil {
			d.log.Warn("cannot pull the image again; using the node's", "image", instance.Spec.Image, "error", err)
		}
	}
	return nil
}

// pinned replaces a prefix of an image's id with the id, so that it cannot come to mean another.
func pinned(name string, found image.InspectResponse) string {
	if strings.HasPrefix(found.ID, "sha256:"+strings.TrimPrefix(name, "sha256:")) {
		return found.ID
	}
	return name
}

// shared says whether every tenant may use an image: it has a name from a registry or an operator.
// The engine also resolves ids, their prefixes and digests, so the text of a reference decides
// nothing. An image without a name is private, because ours have none while the engine imports or
// commits them, or once they are only the parent of another.
func shared(found image.InspectResponse) bool {
	return slices.ContainsFunc(slices.Concat(found.RepoTags, found.RepoDigests), func(name string) bool {
		_, err := reference.ParseNormalizedNamed(name) // refuses <none>:<none>
		return err == nil && !reserved(name)
	})
}

// reserved says whether a name belongs to the private images of this or another cluster, or stands
// for an unnamed image in the containerd image store.
func reserved(name string) bool {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return false
	}
	first, _, nested := strings.Cut(reference.FamiliarName(named), "/")
	return nested && (first == "ciao-uploaded" || first == "ciao-kept") || first == "moby-dangling"
}
