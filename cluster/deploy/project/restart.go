package project

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/edits"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// RestartOptions say how services are restarted.
type RestartOptions struct {
	api.RestartService
	// Load translates the files for the services with these Compose names, without their
	// dependencies. It returns nil if there are no files.
	Load func(services []string) (*compose.Project, error)
	// Incidental is as in [DownOptions].
	Incidental bool
	Supply     supply.Options
	Timeout    time.Duration
	Grace      *time.Duration // as for [Project.Stop]; it does not apply to instances that are replaced
}

// Restart restarts services, and waits as Start does. As with Docker, they see the current content
// of the files that they mount, and no edit of the Compose files.
func (p *Project) Restart(ctx context.Context, selected []api.Service, o RestartOptions) error {
	if err := p.checkReachable(ctx, func(v api.Volume) bool { return p.mountedBy(selected, v) }); err != nil {
		return err
	}
	updated, err := p.resend(ctx, selected, o)
	if err != nil {
		return err
	}
	w := newWatch(p)
	for _, s := range selected {
		applied := updated[s.Name]
		switch {
		case !o.Pull && (applied.Effect == cluster.EffectReplace || applied.Effect == cluster.EffectRestart):
			if o.Grace != nil {
				p.note("%s is updated for its edited files, so its stop_grace_period applies instead of --timeout", composeName(s))
			}
		case !o.Pull && (o.Grace != nil || len(p.withoutBlockers(s, selected)) < len(s.DependsOn)): // an update would wait for them
			if err := p.restartInstances(ctx, s, w, o.Grace); err != nil {
				return fmt.Errorf("restart %s: %w", composeName(s), err)
			}
			continue
		default:
			restarted, err := p.Client.RestartService(ctx, s.ID, o.RestartService)
			if err != nil {
				return fmt.Errorf("restart %s: %w", composeName(s), err)
			}
			applied.Revision = restarted.Revision
		}
		w.expect(s.Name, applied.Revision, applied.Effect == cluster.EffectReplace)
		// Without this, a restart that finishes before the first poll reports nothing.
		w.show(s, status{"restarting", recurring}, false)
	}
	_, err = w.wait(ctx, o.Timeout)
	return err
}

// withoutBlockers returns a service's dependencies, except those that would block its restart.
func (p *Project) withoutBlockers(s api.Service, restarted []api.Service) []cluster.Dependency {
	return where(s.DependsOn, func(d cluster.Dependency) bool { return d.Optional || includes(restarted, d.Service) || p.meets(d) })
}

// restartInstances stops all instances of a service, and registers them with w for a restart.
func (p *Project) restartInstances(ctx context.Context, s api.Service, w *watch, grace *time.Duration) error {
	w.expect(s.Name, s.Revision, false)
	w.goals[s.Name].down = p.Instances[s.Name]
	w.show(s, status{"restarting", recurring}, false)
	return p.stop(ctx, []api.Service{s}, stopOptions{again: true, grace: grace})
}

// resend sends the files, folders and secret files that the services mount, and returns the updates
// that this has caused, by service name.
func (p *Project) resend(ctx context.Context, selected []api.Service, o RestartOptions) (map[string]api.Applied, error) {
	mounting := where(selected, func(s api.Service) bool {
		w := p.Workloads[s.Workload]
		return len(w.Files)+len(w.Secrets)+len(w.Volumes) > 0
	})
	if len(mounting) == 0 || o.Load == nil || o.Incidental && p.away() {
		return nil, nil
	}
	files, err := o.Load(namesOf(mounting, composeName))
	if err == nil && files != nil {
		err = supply.SettleAsDeployed(ctx, p.Client, files)
	}
	if err != nil && ctx.Err() == nil {
		p.warn("the services keep the mounted files of the last up: %v", err)
	}
	if err != nil || files == nil {
		return nil, ctx.Err()
	}
	if p.hasTwin() && len(writtenFolders(files)) > 0 {
		p.note("the mounted folders are those of %s, so the edits of this directory are not sent", p.home())
	} else if err := p.SendEdits(ctx, files, edits.Tracked); err != nil {
		return nil, err
	}
	supplies, err := supply.Prepare(ctx, p.Client, p.mountedParts(files, mounting), o.Supply)
	if err != nil {
		return nil, err
	}
	defer supplies.Close()
	if err := supplies.Send(ctx); err != nil {
		return nil, err
	}
	if _, err := p.awaitRotation(ctx, supplies.Changes); err != nil {
		return nil, err
	}
	updated := map[string]api.Applied{}
	for _, s := range mounting {
		w, edited := withCurrentFiles(p.Workloads[s.Workload], files)
		if !edited && !slices.ContainsFunc(supplies.Changes, func(c supply.Change) bool { return c.Kind == "image" && copies(w, c.Name) }) {
			continue
		}
		s.DependsOn = p.withoutBlockers(s, selected) // the next up restores them
		put, err := withWorkload(s, w)
		if put.Force = o.Force; err == nil && !edited {
			edited, err = p.hasOlderCopies(ctx, s.Name, put)
		}
		if err == nil && edited {
			updated[s.Name], err = p.Client.PutService(ctx, s.Name, put)
		}
		if err != nil {
			return nil, fmt.Errorf("send the mounted files of %s: %w", composeName(s), err)
		}
	}
	return updated, nil
}

// hasOlderCopies reports whether a service lacks the newest upload of a read-only folder, which
// another command may have sent. It is also true if the controller would refuse the update.
func (p *Project) hasOlderCopies(ctx context.Context, name string, put api.PutService) (bool, error) {
	put.Force = true
	plan, err := p.Client.Plan(ctx, api.PlanRequest{Services: []api.PlannedService{{Name: name, PutService: put}}, Force: true})
	return slices.ContainsFunc(plan.Services, func(step api.PlanStep) bool { return slices.Contains(step.Fields, "volumes") }) || len(plan.Refusals) > 0, err
}

// mountedParts reduces the files to the folders and secret files that the services already mount.
func (p *Project) mountedParts(files *compose.Project, some []api.Service) *compose.Project {
	used := func(by func(api.Workload) bool) bool {
		return slices.ContainsFunc(some, func(s api.Service) bool { return by(p.Workloads[s.Workload]) })
	}
	return &compose.Project{
		Identity: files.Identity,
		Files:    &config.Files{Manifest: config.Manifest{Name: p.Name}},
		Inactive: namesOf(p.Services, serviceName), // so that their uploads stay
		Folders: where(files.Folders, func(f compose.Folder) bool {
			return used(func(w api.Workload) bool {
				return copies(w, f.Image) || f.Volume != "" && slices.ContainsFunc(w.Volumes, func(v api.VolumeSpec) bool { return v.Volume == f.Volume })
			})
		}),
		Secrets: where(files.Secrets, func(secret compose.Secret) bool {
			return secret.FromFile && used(func(w api.Workload) bool { return slices.Contains(w.Secrets, secret.Name) })
		}),
	}
}

// copies reports whether a workload's instances get a copy of an upload.
func copies(w api.Workload, image string) bool {
	return slices.ContainsFunc(w.Volumes, func(v api.VolumeSpec) bool { return v.Image == image })
}

// withCurrentFiles gives a workload's files the content that the Compose files have for their
// targets.
func withCurrentFiles(w api.Workload, files *compose.Project) (_ api.Workload, edited bool) {
	w.Files = slices.Clone(w.Files)
	for _, wanted := range where(files.Files.Workloads, func(wanted config.Workload) bool { return wanted.Name == w.Name }) {
		for _, f := range wanted.Spec.Files {
			at := slices.IndexFunc(w.Files, func(old cluster.File) bool { return old.Target == f.Target })
			if at >= 0 && w.Files[at] != f {
				w.Files[at], edited = f, true
			}
		}
	}
	return w, edited
}
