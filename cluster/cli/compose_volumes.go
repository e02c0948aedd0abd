package cli

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/config"
)

// mountOf returns the entry by which a service with this workload mounts a volume.
func mountOf(v api.Volume, s api.Service, w api.Workload) (api.VolumeSpec, bool) {
	for _, entry := range w.Volumes {
		if entry.Volume != "" && (entry.Volume == v.Name || entry.Volume == v.ID) || isOwnVolume(v, s, entry) {
			return entry, true
		}
	}
	return api.VolumeSpec{}, false
}

// isAnonymous reports whether a volume belongs to one instance of a service.
func isAnonymous(v api.Volume, s api.Service, w api.Workload) bool {
	entry, mounted := mountOf(v, s, w)
	return mounted && entry.Volume == ""
}

var (
	// ownVolumeSuffix follows a service's name: the instance's number, then the target, which ends
	// in a hash if it was shortened or is ambiguous.
	ownVolumeSuffix = regexp.MustCompile(`^-[0-9]+((-.+)-[0-9a-f]{6}|-.*)$`)
	separators      = regexp.MustCompile(`[^a-z0-9]+`)
)

// isOwnVolume reports whether an instance of a service has got a volume for an entry. The prefix of
// its name is not enough: db-2-1-data is not of the service db, but of db-2.
func isOwnVolume(v api.Volume, s api.Service, entry api.VolumeSpec) bool {
	rest, found := strings.CutPrefix(v.Name, s.Name)
	parts := ownVolumeSuffix.FindStringSubmatch(rest)
	if !found || parts == nil || entry.Volume != "" || entry.Ephemeral || entry.Target != v.Target && entry.Target != v.LastTarget {
		return false
	}
	target := separators.ReplaceAllString(strings.ToLower(entry.Target), "-")
	return parts[1] == target || parts[2] != "" && strings.HasPrefix(target, parts[2])
}

// mountedBy reports whether any of the services mounts a volume.
func (p *liveProject) mountedBy(some []api.Service, v api.Volume) bool {
	return slices.ContainsFunc(some, func(s api.Service) bool {
		_, mounted := mountOf(v, s, p.workloads[s.Workload])
		return mounted
	})
}

// checkVolumes refuses to give a service an unused volume where it has written to another one. A
// mounted folder's volume is named after its path, so moving the folder does that, and so does
// mounting a folder around it. Other ways to leave a volume behind get a note.
func (u *upRun) checkVolumes(ctx context.Context) error {
	files := u.project.Files
	if !slices.ContainsFunc(files.Workloads, func(w config.Workload) bool { return len(w.Spec.Volumes)+len(w.Spec.Files) > 0 }) {
		return nil
	}
	all, err := u.client.Volumes(ctx)
	if err != nil {
		return err
	}
	used := where(all, func(v api.Volume) bool { return v.Node != "" && !v.Ephemeral && v.State != cluster.VolumeDeleting })
	slices.SortFunc(used, func(a, b api.Volume) int { return strings.Compare(a.Name, b.Name) })
	var problems config.Errors
	for n, wanted := range files.Services {
		spec := files.Workloads[slices.IndexFunc(files.Workloads, func(w config.Workload) bool { return w.Name == wanted.Workload })].Spec
		s, running := u.before.service(wanted.Name)
		for _, v := range used {
			target := u.leaves(s, running, v)
			if target == "" || slices.ContainsFunc(spec.Volumes, func(entry cluster.VolumeSpec) bool { return entry.Volume == v.Name }) {
				continue
			}
			var next cluster.VolumeSpec
			if at := slices.IndexFunc(spec.Volumes, func(entry cluster.VolumeSpec) bool { return entry.Target == target }); at >= 0 {
				next = spec.Volumes[at]
			}
			anonymous := next.Target != "" && next.Volume == "" && !next.Ephemeral
			unused := next.Volume != "" && !slices.ContainsFunc(used, func(other api.Volume) bool { return other.Name == next.Volume })
			switch {
			case anonymous: // the controller checks those
			case running && unused && !next.ReadOnly && !u.force:
				problems = append(problems, files.InService(n, "", conflict(
					"%s would get the new volume %s at %s, in place of %s, which has its data; to keep the data, undo the edit or mount %[4]s there as an external volume; "+
						"--force swaps them, and keeps the old one detached", wanted.Aliases[0], next.Volume, target, v.Name)))
			case unused, running && (next.Target != "" || slices.ContainsFunc(spec.Files, func(f cluster.File) bool { return f.Target == target })):
				notes(u.log)(fmt.Sprintf("%s does not get volume %s, which was mounted at %s; the volume keeps its data", wanted.Aliases[0], v.Name, target))
			}
		}
	}
	return unchanged(problems)
}

// leaves returns the target at which a service may have written to a volume that is to be kept;
// empty if there is none. After down, only the volume remembers its target.
func (u *upRun) leaves(s api.Service, running bool, v api.Volume) (target string) {
	if !running {
		declared := slices.ContainsFunc(u.project.Files.Volumes, func(d config.Volume) bool { return d.Name == v.Name })
		if v.Project == u.before.Name && v.Instance == "" && !declared {
			return v.LastTarget
		}
		return ""
	}
	entry, _ := mountOf(v, s, u.before.workloads[s.Workload])
	renewed := u.renew && entry.Volume == "" && slices.ContainsFunc(u.recreated, func(other api.Service) bool { return other.ID == s.ID })
	if entry.ReadOnly || renewed {
		return ""
	}
	return entry.Target
}

// releaseExternals gives up the project's volumes that its files now declare external, so that
// `down -v` keeps them even if it has no file.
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
