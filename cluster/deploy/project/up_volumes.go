package project

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
)

// specOf returns the workload that the files give to their nth service.
func (u *upRun) specOf(n int) *cluster.WorkloadSpec {
	return workloadOf(u.project.Files, u.project.Files.Services[n])
}

func workloadOf(files *config.Files, s config.Service) *cluster.WorkloadSpec {
	return &files.Workloads[slices.IndexFunc(files.Workloads, func(w config.Workload) bool { return w.Name == s.Workload })].Spec
}

// checkVolumes refuses mounts that would abandon data or conflict with other services.
func (u *upRun) checkVolumes(ctx context.Context) error {
	files := u.project.Files
	var problems config.Errors
	for n := range files.Services {
		for _, err := range append(u.swaps(ctx, n), u.claims(n)...) {
			problems = append(problems, files.InService(n, "", err))
		}
	}
	return deploy.Unchanged(problems)
}

// claims refuses volumes of the nth service that are held by a service which this run does not
// update. The controller's own error would name keys that Compose does not have.
func (u *upRun) claims(n int) (problems []error) {
	wanted := u.project.Files.Services[n]
	if wanted.Count != nil && *wanted.Count == 0 {
		return nil
	}
	for _, other := range u.before.Services {
		orphan := includes(u.orphans, other.Name)
		if u.updates(other) || other.Count == 0 || other.State == api.ServiceDeleting || orphan && u.RemoveOrphans {
			continue
		}
		remedy := fmt.Sprintf("to let them share it, run `ciao compose up %s %s`", wanted.Aliases[0], composeName(other))
		if orphan {
			remedy = "that service is no longer in the files, so run `ciao compose up --remove-orphans`, which keeps the volume"
		}
		for _, entry := range u.specOf(n).Volumes {
			if entry.Volume != "" && slices.ContainsFunc(u.before.Workloads[other.Workload].Volumes, func(held api.VolumeSpec) bool {
				return held.Volume == entry.Volume && !(held.Shared && entry.Shared)
			}) {
				problems = append(problems, conflict("%s needs volume %s, which %s uses; %s", wanted.Aliases[0], entry.Volume, composeName(other), remedy))
			}
		}
	}
	return problems
}

// checkHidden refuses a new mount that could hide a service's VOLUME data: one that gets no copy of
// the files it covers. Only the node knows the VOLUME's path, so any existing path may be that one.
func (u *upRun) checkHidden(ctx context.Context, holders []api.Service) error {
	var problems config.Errors
	for _, s := range holders {
		n := u.entryOf(s.Name)
		for _, entry := range u.specOf(n).Volumes {
			had := slices.ContainsFunc(u.before.Workloads[s.Workload].Volumes, func(old api.VolumeSpec) bool {
				return old.Target == entry.Target && old.Volume == entry.Volume && old.Subpath == entry.Subpath && old.Ephemeral == entry.Ephemeral
			})
			if !had && !u.Force && !u.takesCopy(s, entry) && !u.lacksPath(ctx, where(u.before.Instances[s.Name], func(i api.Instance) bool { return i.OnlyCopy }), entry.Target) {
				problems = append(problems, u.project.Files.InService(n, "", conflict(
					"%s has data in a VOLUME of its image, and the new mount at %s may hide it without a copy; "+
						"first run up with a new, unshared volume at the VOLUME's path as the only change; if that path is elsewhere, use --force", composeName(s), entry.Target)))
			}
		}
	}
	return deploy.Unchanged(problems)
}

// probeTimeout bounds the check of a path in one instance.
const probeTimeout = 3 * time.Second

// lacksPath reports whether a path is certainly absent from all these instances. A mount there
// covers nothing, because a VOLUME's directory always exists.
func (u *upRun) lacksPath(ctx context.Context, members []api.Instance, target string) bool {
	return !slices.ContainsFunc(members, func(i api.Instance) bool {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		read := func(name string) error {
			return u.client.CopyFrom(ctx, i.ID, client.Copy{Path: name, FollowLink: true}, io.Discard)
		}
		// A missing container is also "not found", so read a file that every container has.
		return !errors.Is(read(target), cluster.ErrNotFound) || read("/etc/hostname") != nil
	})
}

// takesCopy reports whether a new mount of a service is certain to be filled with the files that it
// covers.
func (u *upRun) takesCopy(s api.Service, entry cluster.VolumeSpec) bool {
	filled := slices.ContainsFunc(u.before.Volumes, func(v api.Volume) bool {
		same := entry.Volume != "" && v.Name == entry.Volume || isOwnVolume(v, s, api.VolumeSpec{Volume: entry.Volume, Target: entry.Target})
		return same && v.Node+v.Image+v.Source != ""
	})
	uploaded := slices.ContainsFunc(u.project.Files.Volumes, func(v config.Volume) bool { return v.Name == entry.Volume && v.Image != "" })
	return !filled && !uploaded && !entry.ReadOnly && !entry.Ephemeral && !entry.Shared && entry.Subpath == ""
}

// releaseExternals removes from the project the volumes that its files now declare external, so
// that `down -v` keeps them even without a file.
func (u *upRun) releaseExternals(ctx context.Context) error {
	if !slices.ContainsFunc(u.project.Foreign, func(e compose.External) bool { return e.Kind == "volume" }) {
		return nil
	}
	all, err := u.client.Volumes(ctx)
	for _, v := range all {
		if v.Project == u.before.Name && u.project.IsExternal("volume", v.Name) {
			if _, err := u.client.UpdateVolume(ctx, v.ID, api.UpdateVolume{}); unlessGone(err) != nil {
				return fmt.Errorf("release the external volume %s: %w", v.Name, err)
			}
		}
	}
	return err
}
