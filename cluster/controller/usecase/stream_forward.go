package usecase

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// MaxForwards is how many forwarded connections a tenant may have open at one controller. They are
// counted apart from MaxStreams, so that a connection pool does not lock out logs and commands.
const MaxForwards = 256

// OpenForward opens a TCP connection to a port of an active instance. The caller joins it with the
// user's connection.
func (c *Controller) OpenForward(ctx context.Context, scope, ref string, port uint16) (stream.Conn, error) {
	return c.forward(ctx, port, func(r store.Reader) ([]cluster.Instance, error) {
		instance, _, err := findInstance(r, scope, ref)
		if err == nil {
			err = c.needsActive(instance, "only an active one accepts connections")
		}
		return []cluster.Instance{instance}, err
	})
}

// OpenServiceForward is OpenForward to a ready instance of a service.
func (c *Controller) OpenServiceForward(ctx context.Context, scope, ref string, port uint16) (stream.Conn, error) {
	return c.forward(ctx, port, func(r store.Reader) ([]cluster.Instance, error) { return backends(r, scope, ref) })
}

// forward has the node of the serving CNCI dial one of the targets, which share a subnet.
func (c *Controller) forward(ctx context.Context, port uint16, find func(store.Reader) ([]cluster.Instance, error)) (stream.Conn, error) {
	forward := &payload.Forward{Port: port}
	cnci, err := read(ctx, c, func(r store.Reader) (cnci cluster.Instance, err error) {
		targets, err := find(r)
		if err != nil {
			return cnci, err
		}
		for _, target := range targets {
			if target.Subnet == targets[0].Subnet && len(target.Addresses) > 0 {
				forward.Addresses = append(forward.Addresses, target.Addresses[0])
			}
		}
		subnet, _ := state.Subnets.Get(r, targets[0].Subnet)
		cnci, found := state.ServingCNCI(r, subnet)
		if !found || cnci.State != cluster.Active {
			return cnci, fmt.Errorf("%w: the CNCI of %s's subnet is not running; try again later", cluster.ErrUnavailable, targets[0].Name)
		}
		cnci.Tenant = targets[0].Tenant // whose bound it counts towards
		return cnci, nil
	})
	if err != nil {
		return nil, err
	}
	return c.open(ctx, cnci, payload.OpenStream{Forward: forward})
}
