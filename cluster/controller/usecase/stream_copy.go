package usecase

import (
	"context"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// OpenCopy has an instance's node send or receive a tar archive. A relative path starts at the root
// directory. The caller joins the connection with the user's.
func (c *Controller) OpenCopy(ctx context.Context, scope, ref string, request payload.Copy) (stream.Conn, error) {
	if strings.Contains(request.Path, "\x00") {
		return nil, fmt.Errorf("%w: a path cannot contain a NUL byte", cluster.ErrInvalid)
	}
	request.Path = "/" + strings.TrimLeft(request.Path, "/")
	instance, err := c.target(ctx, scope, ref)
	switch {
	case err != nil:
		return nil, err
	case instance.Kind == cluster.KindVM:
		return nil, fmt.Errorf("%w: instance %s is a virtual machine, so copy its files over ssh, with scp or rsync; `ciao show instance %[2]s` shows its SSH address", cluster.ErrInvalid, instance.Name)
	case instance.State == cluster.Missing:
		return nil, nodeMissing(instance)
	case instance.Node == "" || !instance.State.Settled():
		return nil, fmt.Errorf("%w: instance %s is %s, so its files are not available; copy them when it is active", cluster.ErrConflict, instance.Name, instance.State)
	case instance.Released && len(instance.Spec.Volumes) > 0: // its carrier would still mount them
		return nil, fmt.Errorf("%w: instance %s has finished and given back its volumes, so its files cannot be copied; "+
			"keep results on a named volume, and copy them through an instance that has it", cluster.ErrConflict, instance.Name)
	}
	request.Volumes, err = read(ctx, c, func(r store.Reader) (ids []string, _ error) {
		if why := state.MountedElsewhere(r, instance); why != "" { // its node would fence that one
			return nil, state.Conflictf("the files of instance %s are not available, because %s; start it, and copy them then", instance.Name, why)
		}
		for v := range state.Volumes.By(r, state.ByInstance, instance.ID) {
			ids = append(ids, v.ID)
		}
		return ids, nil
	})
	if err != nil {
		return nil, err
	}
	return c.open(ctx, instance, payload.OpenStream{Copy: &request})
}
