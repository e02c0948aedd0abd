package container

import (
	"context"
	"errors"
	"path"

	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
)

// makeVolumePaths creates the image's VOLUME directories inside the writable volumes that cover
// them. Programs expect them to exist, but the engine mounts nothing there, and only an empty
// volume gets a copy of the image's directories.
func (d *Driver) makeVolumePaths(ctx context.Context, probe container.InspectResponse, instance driver.Instance, plan mountPlan) error {
	var paths []string
	for _, name := range plan.from.declared {
		paths = append(paths, absolute(name))
	}
	for _, own := range plan.from.kept.Volumes {
		paths = append(paths, own.Target)
	}
	for _, name := range paths {
		outer, inside := plan.beneath(name)
		for _, v := range instance.Volumes {
			if v.Subpath = path.Join(v.Subpath, inside); v.Target != outer.Target || outer.ReadOnly || !subpath.Missing(v) {
				continue
			}
			as, err := d.userOf(ctx, probe)
			if err == nil {
				err = subpath.Make([]driver.Volume{v}, as.UID, as.GID)
			}
			if err != nil && !errors.Is(err, cluster.ErrInvalid) { // a broken link there is the user's
				return err
			}
		}
	}
	return nil
}
