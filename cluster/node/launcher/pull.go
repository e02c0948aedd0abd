package launcher

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// pull fetches the image of an instance's successor, while the instance still runs. The instance
// may be of another kind than its successor.
func (l *Launcher) pull(ctx context.Context, o payload.OpenStream) error {
	puller, able := l.drivers[cluster.KindContainer].(driver.Puller)
	if !able {
		return nil // the successor starts on another node
	}
	spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: o.Pull.Image, Pull: o.Pull.Policy}
	successor := job{launcher: l, record: record{ID: o.Instance, Spec: &spec, SecretsAt: o.Controller}}
	instance := driver.Instance{ID: o.Instance, Tenant: o.Pull.Tenant, Kind: spec.Kind, Spec: spec, Pin: o.Pull.Pin, PinRequired: o.Pull.PinRequired}
	if l.config.Login != nil {
		instance.Login = successor.login
	}
	limit := l.config.scaled(deadlines[create])
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w: the pull did not finish within %s", cluster.ErrTimeout, limit))
	defer cancel()
	return puller.Pull(ctx, instance)
}

func resolveTag(ctx context.Context, d driver.Driver, tag payload.Tag, output io.Writer) (err error) {
	var pin cluster.ImagePin
	if resolver, able := d.(driver.TagResolver); able {
		spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: tag.Image}
		if pin, err = resolver.ResolveTag(ctx, driver.Instance{Tenant: tag.Tenant, Kind: spec.Kind, Spec: spec}); err != nil {
			return err
		}
	}
	return json.NewEncoder(output).Encode(pin)
}
