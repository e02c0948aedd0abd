package project

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// RestartOptions say how services are restarted.
type RestartOptions struct {
	api.RestartService
	// These are as in [Mounts].
	Load       func(services []string) (*compose.Project, error)
	Incidental bool
	Supply     supply.Options

	Timeout time.Duration
	Grace   *time.Duration // as for [Project.Stop]; it does not apply to instances that are replaced
}

// Restart restarts services, and waits as Start does. As with Docker, they see the current content
// of the files that they mount, and no edit of the Compose files.
func (p *Project) Restart(ctx context.Context, selected []api.Service, o RestartOptions) error {
	if err := p.checkReachable(ctx, func(v api.Volume) bool { return p.mountedBy(selected, v) }); err != nil {
		return err
	}
	files, err := p.sendFolders(ctx, selected, Mounts{Load: o.Load, Incidental: o.Incidental})
	if err != nil {
		return err
	}
	renewal, err := p.prepareRenewal(ctx, files, selected, o.Supply)
	if err != nil {
		return err
	}
	defer renewal.close()
	updated, err := renewal.apply(ctx, selected, o.Force)
	if err != nil {
		return err
	}
	w := newWatch(p)
	for _, s := range selected {
		applied := updated[s.Name]
		switch {
		case !o.Pull && takesDown(applied.Effect):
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
		w.expect(s.Name, applied.Revision, applied.Effect)
		// Without this, a restart that finishes before the first poll reports nothing.
		w.show(s, status{"restarting", recurring}, false)
	}
	_, err = w.wait(ctx, o.Timeout)
	return err
}

// WithFollowers adds the services that the files restart with any of these. files may be nil.
func (p *Project) WithFollowers(selected []api.Service, files *compose.Project) (all []api.Service) {
	for _, s := range p.Services {
		if includes(selected, s.Name) || files != nil && follows(files, s, namesOf(all, serviceName)) {
			all = append(all, s)
		}
	}
	return all
}

func follows(files *compose.Project, s api.Service, restarted []string) bool {
	return slices.ContainsFunc(files.RestartsWith[s.Name], func(name string) bool { return slices.Contains(restarted, name) })
}

// restartFollowers restarts the running services that the files restart with one that a plan has
// updated. The controller holds each restart until its dependencies are met.
func (u *upRun) restartFollowers(ctx context.Context, plan *deploy.Plan, w *watch) error {
	var restarted []string
	for _, step := range plan.ServiceSteps() {
		switch s, _ := u.before.Service(step.Name); {
		case takesDown(step.Effect):
		case u.before.serves(s) && follows(u.project, s, restarted):
			now, err := u.client.RestartService(ctx, s.ID, api.RestartService{})
			if err != nil {
				return fmt.Errorf("restart %s: %w", composeName(s), err)
			}
			w.expect(s.Name, now.Revision, cluster.EffectNone)
		default:
			continue
		}
		restarted = append(restarted, step.Name)
	}
	return nil
}

// withoutBlockers returns a service's dependencies, except those that would block its restart.
func (p *Project) withoutBlockers(s api.Service, restarted []api.Service) []cluster.Dependency {
	return where(s.DependsOn, func(d cluster.Dependency) bool { return d.Optional || includes(restarted, d.Service) || p.meets(d) })
}

// restartInstances stops all instances of a service, and registers them with w for a restart.
func (p *Project) restartInstances(ctx context.Context, s api.Service, w *watch, grace *time.Duration) error {
	w.expect(s.Name, s.Revision, cluster.EffectNone)
	w.goals[s.Name].down = p.Instances[s.Name]
	w.show(s, status{"restarting", recurring}, false)
	return p.stop(ctx, []api.Service{s}, stopOptions{again: true, grace: grace})
}
