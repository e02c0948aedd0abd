package apiservertest

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
)

// Mount sets the mount point that contains a directory on all nodes. The default is /mnt, and an
// empty one makes the directory absent.
func (a *API) Mount(directory, mountPoint string) { a.mounts.Store(directory, mountPoint) }

// grantingDriver runs simulated containers on a node that has every directory and device.
type grantingDriver struct {
	*simulate.Driver
	api *API
}

func (d grantingDriver) CheckGrant(_ context.Context, r cluster.HostResource, _ ...string) (found cluster.GrantNode, err error) {
	if r.Directory == "" {
		return found, nil
	}
	point, _ := d.api.mounts.LoadOrStore(r.Directory, "/mnt")
	if found.MountPoint = point.(string); found.MountPoint == "" {
		return found, fmt.Errorf("%w: %q does not exist; create it", cluster.ErrInvalid, r.Directory)
	}
	if r.Writable {
		found.Warnings = []string{"its disk is not mounted with nosuid,nodev"}
	}
	return found, nil
}

func (d grantingDriver) Create(ctx context.Context, wanted driver.Instance, progress func(step, message string)) error {
	if len(wanted.Grants) != len(wanted.Spec.Grants()) {
		return fmt.Errorf("%w: the node lacks a grant", cluster.ErrPermission)
	}
	for _, g := range wanted.Grants {
		if point, known := d.api.mounts.Load(g.Resource.Directory); known && point != g.MountPoint {
			return cluster.WithCause(fmt.Errorf("%w: waiting for grant %s: %s is not mounted", cluster.ErrUnavailable, g.Name, g.MountPoint), cluster.CauseGrant)
		}
	}
	return d.Driver.Create(ctx, wanted, progress)
}
