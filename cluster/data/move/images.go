package move

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/payload"
)

// imageIdentifier is a driver whose nodes may have different images of one name.
type imageIdentifier interface {
	// IdentifyImage identifies the image that an instance has, or would get; nil if there is none.
	// Two images are the same if their results have an element in common.
	IdentifyImage(context.Context, driver.Instance) ([]string, error)
}

// identifyImage returns nil for an uploaded image, which is the same on all nodes, and for an
// instance that follows its tag anyway.
func (m *Mover) identifyImage(ctx context.Context, s payload.Start) ([]string, error) {
	identifier, able := m.host.Driver(s.Kind).(imageIdentifier)
	if !able || s.Image != nil || s.Spec.Pull == cluster.PullAlways || s.Spec.Pull == cluster.PullNewer {
		return nil, nil
	}
	found, err := identifier.IdentifyImage(ctx, driver.Instance{ID: s.Instance, Name: s.Name, Tenant: s.Tenant, Kind: s.Kind, Spec: s.Spec})
	return found, cluster.Wrap(err, "identify the image of instance %s", s.Name)
}

// checkImage refuses an instance that would start with another image than it has on the source.
func (t *target) checkImage(ctx context.Context, s payload.Start) error {
	there := t.manifest.Images[s.Instance]
	if len(there) == 0 {
		return nil
	}
	here, err := t.identifyImage(ctx, s)
	if err != nil || slices.ContainsFunc(here, func(id string) bool { return slices.Contains(there, id) }) {
		return err
	}
	return fmt.Errorf("%w: %s has another version of image %s than instance %s, and that may not read its data; "+
		"copy the instance's image there with `docker save`, `docker load` and `docker tag`, or update the instance first",
		cluster.ErrConflict, t.host.Name(), s.Spec.Image, s.Name)
}
