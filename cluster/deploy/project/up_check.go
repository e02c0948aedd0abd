package project

import (
	"context"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy"
)

// survey compares the files with the project's services before anything is built. It labels the
// wanted services, finds orphans and services to recreate, and refuses to change anything that
// belongs to another owner.
func (u *upRun) survey() error {
	live, files := u.before, u.project.Files
	if !u.TakeOver {
		if err := live.CheckDirectory(); err != nil {
			return deploy.Unchanged(config.Errors{err})
		}
		if err := live.CheckFolders(u.project); err != nil {
			return deploy.Unchanged(config.Errors{err})
		}
		if err := deploy.Unchanged(u.takenNames()); err != nil {
			return err
		}
	}
	if u.home = live.home(); u.home == "" || u.TakeOver { // another checkout of a named project changes nothing
		u.home = live.here()
	}
	labels := map[string]string{cluster.ComposeProjectLabel: live.Name, cluster.ComposeDirectoryLabel: u.home}
	for n, s := range files.Services {
		files.Services[n].Labels = map[string]string{}
		maps.Copy(files.Services[n].Labels, s.Labels)
		maps.Copy(files.Services[n].Labels, labels)
	}
	u.orphans = where(live.Services, func(s api.Service) bool {
		return !u.starts(s) && !slices.Contains(u.project.Inactive, s.Name) && s.State != api.ServiceDeleting
	})
	if len(u.orphans) > 0 && !u.RemoveOrphans && !machine.IsUpload(u.project.Machine) { // the review of an upload lists them
		u.before.note("project %s has services that are not in its files: %s; --remove-orphans deletes them", live.Name, composeNames(u.orphans))
	}
	return u.chooseRecreated()
}

// dropUnmetDependencies removes the dependencies that --no-deps leaves out and that are not met, so
// that the controller does not wait for them. The next up restores them.
func (u *upRun) dropUnmetDependencies() {
	all := u.project.Files.Services
	for n := range all {
		all[n].DependsOn = slices.DeleteFunc(all[n].DependsOn, func(d cluster.Dependency) bool {
			return u.entryOf(d.Service) < 0 && !u.before.meets(d)
		})
	}
}

// starts reports whether a service is among those that this run starts.
func (u *upRun) starts(s api.Service) bool {
	_, kept := u.kept[s.Name]
	return kept || u.updates(s)
}

// updates reports whether this run applies a service's definition in the files.
func (u *upRun) updates(s api.Service) bool { return u.entryOf(s.Name) >= 0 }

// needs reports whether a service that is to run mounts a volume. Renew replaces anonymous ones.
func (u *upRun) needs(v api.Volume) bool {
	for n, s := range u.project.Files.Services {
		mounts := slices.ContainsFunc(u.specOf(n).Volumes, func(entry cluster.VolumeSpec) bool { return isMountOf(v, s.Name, entry) })
		if mounts && (s.Count == nil || *s.Count > 0) {
			return !u.renews(v)
		}
	}
	return false
}

// renews reports whether v is an anonymous volume that -V deletes, and that nothing else mounts.
func (u *upRun) renews(v api.Volume) (renews bool) {
	for n, s := range u.project.Files.Services {
		for _, entry := range u.specOf(n).Volumes {
			if !isMountOf(v, s.Name, entry) {
				continue
			}
			if entry.Volume != "" || !slices.Contains(u.renewed, s.Name) {
				return false
			}
			renews = true
		}
	}
	return renews
}

func (u *upRun) entryOf(name string) int {
	return slices.IndexFunc(u.project.Files.Services, func(s config.Service) bool { return s.Name == name })
}

// takenNames refuses services and workloads that up has not created for this project.
func (u *upRun) takenNames() (problems config.Errors) {
	for n, wanted := range u.project.Files.Services {
		refuse := func(kind, project string) {
			owner := "project " + project
			switch project {
			case "":
				owner = "no project"
			case u.before.Name:
				owner = "a manifest named " + project
			}
			problems = append(problems, u.project.Files.InService(n, "", conflict(
				"%s %s exists, and belongs to %s; choose another project name with -p, or replace it with --take-over", kind, wanted.Name, owner)))
		}
		at := slices.IndexFunc(u.before.Others, func(s api.Service) bool { return s.Name == wanted.Name })
		_, own := u.before.Service(wanted.Name)
		if w, exists := u.before.Workloads[wanted.Workload]; at >= 0 {
			refuse("service", u.before.Others[at].Project)
		} else if exists && !own && w.Project != u.before.Name {
			refuse("workload", w.Project)
		}
	}
	return problems
}

// chooseRecreated selects the services on the command line, or all. As with Docker, the
// dependencies of named services are not recreated. Only Renew deletes a service; otherwise it is
// an update, with all the guarantees of one.
func (u *upRun) chooseRecreated() error {
	for _, s := range u.project.Files.Services {
		if u.Renew && (len(u.Services) == 0 || slices.Contains(u.Services, s.Aliases[0])) {
			u.renewed = append(u.renewed, s.Name)
		}
	}
	var problems config.Errors
	for _, s := range u.before.Services {
		dependency := len(u.Services) > 0 && !slices.Contains(u.Services, composeName(s))
		if !u.starts(s) || dependency && !u.RecreateDependencies || !dependency && !u.Recreate && !u.Renew {
			continue
		}
		if !u.Renew || dependency {
			u.rerooted = append(u.rerooted, s.Name)
			continue
		}
		u.recreated = append(u.recreated, s)
		if missing := where(u.before.Instances[s.Name], func(i api.Instance) bool { return i.State == cluster.Missing }); len(missing) > 0 {
			problems = append(problems, u.project.Files.InService(u.entryOf(s.Name), "", conflict(
				"-V would stop %s until the node of %s answers again; repeat the command when that node is back, or omit -V",
				composeName(s), missing[0].Name)))
		}
		if len(s.ExternalIPs) > 0 {
			problems = append(problems, u.project.Files.InService(u.entryOf(s.Name), "", conflict(
				"recreating %s would detach its external IP; run `ciao detach external-ip %s` first, and attach it again afterwards",
				composeName(s), s.ExternalIPs[0])))
		}
	}
	return deploy.Unchanged(problems)
}

// plan asks the controller for a dry run of all changes. It first waits for deletions that an
// interrupted down has started.
func (u *upRun) plan(ctx context.Context) (*deploy.Plan, error) {
	deleting := where(u.before.Services, func(s api.Service) bool { return s.State == api.ServiceDeleting })
	if err := u.before.delete(ctx, deleting); err != nil {
		return nil, err
	}
	return u.newPlan(ctx, nil)
}
