package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/internal/volumename"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// persistentVolumes lists the volumes that are neither ephemeral nor being deleted.
func persistentVolumes(ctx context.Context, c *client.Client) ([]api.Volume, error) {
	all, err := c.Volumes(ctx)
	sorting.Sort(all, nouns.ByName(volumeName))
	return where(all, func(v api.Volume) bool { return !v.Ephemeral && v.State != cluster.VolumeDeleting }), err
}

// noFiles stands in for the files of a project that has none.
func noFiles() *compose.Project { return &compose.Project{Files: &config.Files{}} }

// owns reports whether the project has created a volume and not declared it external. A manifest
// of the same name has volumes, too.
func (p *Project) owns(v api.Volume, files *compose.Project) bool {
	return v.Project == p.Name && !v.Ephemeral && !files.IsExternal("volume", v.Name) &&
		(p.named(v.Name) || p.mountedBy(p.Services, v) || declares(files.Files, v))
}

// mountsOf returns the entries by which a service with this workload mounts a volume.
func mountsOf(v api.Volume, s api.Service, w api.Workload) []api.VolumeSpec {
	return where(w.Volumes, func(entry api.VolumeSpec) bool {
		return entry.Volume != "" && (entry.Volume == v.Name || entry.Volume == v.ID) || isOwnVolume(v, s, entry)
	})
}

// isAnonymous reports whether a volume belongs to one instance of a service.
func isAnonymous(v api.Volume, s api.Service, w api.Workload) bool {
	entries := mountsOf(v, s, w)
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(entry api.VolumeSpec) bool { return entry.Volume != "" })
}

// isOwnVolume reports whether v is the anonymous volume that one of a service's instances got for
// an entry.
func isOwnVolume(v api.Volume, s api.Service, entry api.VolumeSpec) bool {
	mounted := entry.Target == v.Target || entry.Target == v.LastTarget
	return entry.Volume == "" && !entry.Ephemeral && mounted && volumename.BelongsTo(v.Name, s.Name, entry.Target)
}

// mountedBy reports whether any of the services mounts a volume.
func (p *Project) mountedBy(some []api.Service, v api.Volume) bool {
	return slices.ContainsFunc(some, func(s api.Service) bool { return len(mountsOf(v, s, p.Workloads[s.Workload])) > 0 })
}

// declares reports whether files have a volume, by its name or as a service's anonymous one.
func declares(files *config.Files, v api.Volume) bool {
	return slices.ContainsFunc(files.Volumes, func(entry config.Volume) bool { return entry.Name == v.Name }) ||
		slices.ContainsFunc(files.Workloads, func(w config.Workload) bool {
			return slices.ContainsFunc(w.Spec.Volumes, func(entry cluster.VolumeSpec) bool { return isMountOf(v, w.Name, entry) })
		})
}

// isMountOf reports whether an entry of the files gives a service an existing volume.
func isMountOf(v api.Volume, service string, entry cluster.VolumeSpec) bool {
	return entry.Volume == v.Name ||
		isOwnVolume(v, api.Service{Name: service}, api.VolumeSpec{Volume: entry.Volume, Target: entry.Target, Ephemeral: entry.Ephemeral})
}

// checkReachable refuses to start services whose volumes are on a lost or missing node. They would
// wait for that node indefinitely.
func (p *Project) checkReachable(ctx context.Context, needed func(api.Volume) bool) error {
	var problems config.Errors
	for _, v := range where(p.Volumes, needed) {
		remedy := fmt.Sprintf("`ciao delete volume %s` and `ciao compose up`", v.Name)
		if users := where(p.Services, func(s api.Service) bool { return p.mountedBy([]api.Service{s}, v) }); len(users) > 0 {
			remedy = fmt.Sprintf("`ciao compose down %s`, %s", strings.Join(namesOf(users, composeName), " "), remedy)
			if slices.ContainsFunc(users, p.holdsData) { // down would only stop it
				remedy = fmt.Sprintf("`ciao compose up --force` after removing its mount from the file, and then `ciao delete volume %s`", v.Name)
			}
		}
		advised := cmp.Or(v.Attention, &cluster.Concern{}).Next.Command
		switch {
		case v.State == cluster.VolumeLost && v.BackedUp.IsZero() && !strings.HasPrefix(advised, "ciao undelete"):
			problems = append(problems, conflict("volume %s is lost: %s; it has no usable backup (see `ciao list backups`), so bring that node back; "+
				"only if that is impossible, give up the data with %s", v.Name, p.withNames(ctx, v.Reason), remedy))
		case v.State == cluster.VolumeLost:
			restore := "ciao rollback volume " + v.Name + " --to latest"
			switch {
			case strings.HasPrefix(advised, "ciao list"): // the user must choose
				restore = advised + "` and `ciao rollback volume " + v.Name + " --to BACKUP"
			case strings.HasPrefix(advised, "ciao undelete"):
				restore = advised + "` and `" + restore
			case strings.HasPrefix(advised, "ciao rollback"):
				restore = advised
			}
			problems = append(problems, conflict("volume %s is lost: %s; bring that node back, or restore a backup with `%s`; "+
				"only if neither is possible, give up the data with %s", v.Name, p.withNames(ctx, v.Reason), restore, remedy))
		case v.NodeMissing:
			problems = append(problems, conflict("volume %s is on node %s, which does not answer; bring that node back, "+
				"or ask an operator to run `ciao evacuate --lost --restore` on it, which restores only data that has a backup", v.Name, p.withNames(ctx, v.Node)))
		}
	}
	return deploy.Unchanged(problems)
}

// volumeTimeout bounds the wait for nodes to delete volumes.
const volumeTimeout = 5 * time.Minute

// deleteVolumes deletes volumes that are not in use, and waits until their names are free.
func (p *Project) deleteVolumes(ctx context.Context, doomed []api.Volume) (deleted []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()
	for _, v := range doomed {
		switch err := unlessGone(p.Client.DeleteVolume(ctx, v.ID)); {
		case errors.Is(err, cluster.ErrConflict):
			p.Observer.Send(DeletionRefused{strings.ReplaceAll(err.Error(), v.ID, v.Name)})
		case err != nil:
			return deleted, err
		default:
			deleted = append(deleted, v.Name)
		}
	}
	for _, name := range deleted {
		if err := p.Client.AwaitNoVolume(ctx, name); err != nil {
			return nil, err
		}
	}
	return deleted, nil
}
