package project

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
)

// swap is an edit after which a path no longer shows the data that a volume had there.
type swap struct {
	target   string
	was, now string // what the path shows
	doubtful bool   // the volume may have been another service's
}

// swaps refuses the swaps of the nth service. With --force they only get a note.
func (u *upRun) swaps(ctx context.Context, n int) (problems []error) {
	wanted := u.project.Files.Services[n]
	s, exists := u.before.Service(wanted.Name)
	seen := map[string]bool{}
	for _, v := range where(u.before.Volumes, func(v api.Volume) bool { return v.Node != "" }) {
		var found []swap
		if exists {
			found = u.swapsOfService(ctx, n, s, v)
		} else {
			found = u.swapsAfterDown(n, v)
		}
		for _, w := range found {
			switch {
			case seen[w.target]: // each instance has its own anonymous volume
			case u.Force || w.doubtful:
				u.before.note("%s does not get volume %s at %s, where it was mounted; the volume keeps its data", wanted.Aliases[0], w.was, w.target)
			default:
				problems = append(problems, conflict("%s would get %s at %s, in place of %s, which has its data; undo the edit, or use --force, which deletes nothing",
					wanted.Aliases[0], w.now, w.target, w.was))
			}
			seen[w.target] = true
		}
	}
	return problems
}

// swapsOfService compares an existing service's mounts of a volume with those in the files.
func (u *upRun) swapsOfService(ctx context.Context, n int, s api.Service, v api.Volume) (found []swap) {
	before, mounts := u.before.Workloads[s.Workload], allMounts(u.specOf(n))
	renewed := u.Renew && slices.ContainsFunc(u.recreated, func(other api.Service) bool { return other.ID == s.ID })
	had := slices.Concat(namesOf(before.Volumes, func(e api.VolumeSpec) string { return e.Target }),
		namesOf(before.Files, func(f cluster.File) string { return f.Target }), namesOf(before.Tmpfs, func(t cluster.Tmpfs) string { return t.Target }))
	for _, old := range mountsOf(v, s, before) {
		if renewed && old.Volume == "" {
			continue
		}
		next := shownAt(mounts, old.Target)
		if !isMountOf(v, s.Name, next) || path.Clean(next.Subpath) != path.Clean(old.Subpath) {
			found = append(found, swap{target: old.Target, was: path.Join(v.Name, old.Subpath), now: mountName(next)})
			continue
		}
		for _, inner := range mounts {
			rest, inside := below(inner.Target, old.Target)
			if !inside || slices.Contains(had, inner.Target) {
				continue
			}
			part := path.Join(old.Subpath, rest)
			same := inner.Volume == v.Name && path.Clean(inner.Subpath) == part
			copied := !old.Shared && !next.Shared && u.takesCopy(s, inner) // nodes copy nothing from a shared volume
			if !same && !copied && !u.lacksPath(ctx, u.before.Instances[s.Name], inner.Target) {
				found = append(found, swap{target: inner.Target, was: path.Join(v.Name, part), now: mountName(inner)})
			}
		}
	}
	return found
}

// swapsAfterDown judges a service that does not exist. A volume remembers only its last target, and
// neither the service nor the subpath.
func (u *upRun) swapsAfterDown(n int, v api.Volume) []swap {
	files, target := u.project.Files, cmp.Or(v.Target, v.LastTarget)
	name, mounts := files.Services[n].Name, u.specOf(n).Volumes
	keptBy := func(v api.Volume) bool { // some service of the files has it at that target
		return slices.ContainsFunc(files.Workloads, func(w config.Workload) bool {
			return slices.ContainsFunc(w.Spec.Volumes, func(entry cluster.VolumeSpec) bool {
				return entry.Target == target && isMountOf(v, w.Name, entry)
			})
		})
	}
	if v.Project != u.before.Name || target == "" || keptBy(v) {
		return nil
	}
	next, partial := shownAt(allMounts(u.specOf(n)), target), len(u.project.Inactive) > 0
	w := swap{target: target, was: v.Name, now: mountName(next)}
	if at := slices.IndexFunc(mounts, func(entry cluster.VolumeSpec) bool { return entry.Volume == v.Name }); at >= 0 {
		if mounts[at].Shared && (partial || v.Instance != "") {
			return nil // the target may be that of a service outside this run
		}
		return []swap{w}
	}
	replaced := slices.ContainsFunc(mounts, func(entry cluster.VolumeSpec) bool {
		_, above := below(target, entry.Target)
		_, inside := below(entry.Target, target)
		used := slices.ContainsFunc(u.before.Volumes, func(other api.Volume) bool { return other.Node != "" && isMountOf(other, name, entry) })
		return (above || inside) && !used && !entry.Ephemeral
	})
	if !replaced || v.Instance != "" || declares(files, v) {
		return nil
	}
	w.doubtful = partial || slices.ContainsFunc(u.before.Volumes, func(other api.Volume) bool { return other.Node != "" && keptBy(other) })
	return []swap{w}
}

// allMounts returns a workload's volumes, and its files and tmpfs mounts as ephemeral entries.
func allMounts(spec *cluster.WorkloadSpec) []cluster.VolumeSpec {
	all := slices.Clone(spec.Volumes)
	for _, f := range spec.Files {
		all = append(all, cluster.VolumeSpec{Target: f.Target, Ephemeral: true})
	}
	for _, t := range spec.Tmpfs {
		all = append(all, cluster.VolumeSpec{Target: t.Target, Ephemeral: true})
	}
	return all
}

// shownAt returns the innermost mount at or above a path, with the subpath that appears at that
// path. Without one, the result is ephemeral and has no target.
func shownAt(mounts []cluster.VolumeSpec, name string) cluster.VolumeSpec {
	shown := cluster.VolumeSpec{Ephemeral: true}
	for _, m := range mounts {
		if rest, inside := below(name, m.Target); inside && len(m.Target) > len(shown.Target) {
			shown = m
			shown.Subpath = path.Join(m.Subpath, rest)
		}
	}
	return shown
}

// below reports whether a path is at or below a directory, and returns the relative path.
func below(name, directory string) (rest string, inside bool) {
	rest, inside = strings.CutPrefix(path.Clean(name)+"/", path.Clean(directory)+"/")
	return strings.TrimSuffix(rest, "/"), inside
}

func mountName(entry cluster.VolumeSpec) string {
	switch {
	case entry.Target == "":
		return "no volume"
	case entry.Ephemeral:
		return "a temporary mount"
	}
	return path.Join(cmp.Or(entry.Volume, "an anonymous volume"), entry.Subpath)
}
