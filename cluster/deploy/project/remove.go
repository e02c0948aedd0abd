package project

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Kill sends a signal to the running instances of services, and reports whether there were any.
// SIGKILL stops them, so that no restart policy starts them again.
func (p *Project) Kill(ctx context.Context, selected []api.Service, signal cluster.Signal) (found bool, err error) {
	selected = where(selected, p.running)
	if signal.Number() == cluster.Signal("KILL").Number() {
		return len(selected) > 0, p.kill(ctx, selected)
	}
	for _, s := range selected {
		for _, i := range where(p.Instances[s.Name], func(i api.Instance) bool { return i.State == cluster.Active }) {
			if err := p.Client.SignalInstance(ctx, i.ID, signal); err != nil {
				return found, fmt.Errorf("signal %s: %w", i.Name, err)
			}
			found = true
		}
		p.Observer.Send(StatusChanged{composeName(s), "signalled"})
	}
	return found, nil
}

func (p *Project) kill(ctx context.Context, selected []api.Service) error {
	for _, s := range selected {
		// An earlier stop keeps its grace period.
		for _, i := range where(p.Instances[s.Name], func(i api.Instance) bool { return i.Desired == cluster.WantStopped && !ended(i) }) {
			_ = p.Client.SignalInstance(ctx, i.ID, "KILL") // it may have stopped by now
		}
	}
	if err := p.stop(ctx, selected, stopOptions{grace: new(time.Duration(0))}); err != nil {
		return err
	}
	for _, s := range selected {
		p.Observer.Send(StatusChanged{composeName(s), "killed"})
	}
	return nil
}

// running reports whether any instance of a service runs, or will without a further request.
func (p *Project) running(s api.Service) bool {
	return slices.ContainsFunc(p.Instances[s.Name], func(i api.Instance) bool { return !ended(i) })
}

func ended(i api.Instance) bool {
	return i.State == cluster.Exited || i.State == cluster.Stopped || i.State == cluster.Failed
}

// Removable returns those of the services whose instances have all ended. Unless volumes is set, it
// reports and leaves out those that hold the only copy of data.
func (p *Project) Removable(selected []api.Service, volumes bool) []api.Service {
	stopped := where(selected, func(s api.Service) bool { return len(p.Instances[s.Name]) > 0 && !p.running(s) })
	if volumes {
		return stopped
	}
	for _, s := range where(stopped, p.holdsData) {
		p.note("%s is kept, because it has data in a VOLUME of its image; `ciao compose rm -v %[1]s` deletes it", composeName(s))
	}
	return slices.DeleteFunc(stopped, p.holdsData)
}

// Remove deletes services that [Project.Removable] has returned, unless they have been started
// since. With volumes, their anonymous volumes are deleted too.
func (p *Project) Remove(ctx context.Context, confirmed []api.Service, volumes bool) error {
	now, err := p.Refresh(ctx)
	if err != nil {
		return err
	}
	doomed := now.Removable(where(now.Services, func(s api.Service) bool {
		return slices.ContainsFunc(confirmed, func(other api.Service) bool { return other.ID == s.ID })
	}), volumes)
	if err := now.delete(ctx, doomed); err != nil {
		return err
	}
	if volumes {
		deleted, err := now.deleteOwn(ctx, func(v api.Volume) bool { return now.anonymousIn(doomed, v) })
		if now.reportDeleted(KindVolumes, deleted); err != nil {
			return err
		}
	}
	return deleteUnused(ctx, namesOf(doomed, func(s api.Service) string { return s.Workload }), p.Client.DeleteWorkload)
}

// deleteOwn deletes the selected volumes of the project.
func (p *Project) deleteOwn(ctx context.Context, selected func(api.Volume) bool) ([]string, error) {
	all, err := p.Client.Volumes(ctx)
	if err != nil {
		return nil, err
	}
	return p.deleteVolumes(ctx, where(all, func(v api.Volume) bool { return v.Project == p.Name && selected(v) }))
}

// anonymousIn reports whether v is an anonymous volume of any of the services.
func (p *Project) anonymousIn(some []api.Service, v api.Volume) bool {
	return slices.ContainsFunc(some, func(s api.Service) bool { return isAnonymous(v, s, p.Workloads[s.Workload]) })
}
