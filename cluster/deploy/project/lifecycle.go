package project

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// Start is [Project.StartWith] for a caller that has no files.
func (p *Project) Start(ctx context.Context, selected []api.Service, timeout time.Duration) error {
	return p.StartWith(ctx, selected, Mounts{}, timeout)
}

// StartWith starts the stopped, failed and completed instances of services and of their
// dependencies, with the current files of writable folders, and waits until they are up. A timeout
// of zero waits for as long as they make progress.
func (p *Project) StartWith(ctx context.Context, selected []api.Service, mounts Mounts, timeout time.Duration) error {
	selected, unstartable := p.startable(p.withDependencies(selected))
	if err := p.checkReachable(ctx, func(v api.Volume) bool { return p.mountedBy(selected, v) }); err != nil {
		return err
	}
	files, err := p.sendFolders(ctx, selected, mounts)
	if err != nil {
		return err
	}
	p.warnOfOldCopies(ctx, files, selected)
	reruns, err := p.rerun(ctx, where(selected, IsCompose), nil)
	if err != nil {
		return err
	}
	w := newWatch(p)
	for _, s := range selected {
		w.expect(s.Name, s.Revision, cluster.EffectNone)
	}
	w.expectReruns(reruns)
	_, err = w.wait(ctx, timeout)
	return cmp.Or(err, unstartable)
}

// startable leaves out the Compose services that need a dependency which has been removed, as
// Docker does. The error names the first.
func (p *Project) startable(selected []api.Service) (all []api.Service, err error) {
	for _, s := range where(p.Services, func(s api.Service) bool { return includes(selected, s.Name) }) {
		at := slices.IndexFunc(s.DependsOn, func(d cluster.Dependency) bool { return !d.Optional && !includes(all, d.Service) })
		if at < 0 || !IsCompose(s) {
			all = append(all, s)
		} else if err == nil {
			err = conflict("%s depends on %s, which has no container; `ciao compose up` creates it", composeName(s), strings.TrimPrefix(s.DependsOn[at].Service, p.Name+"-"))
		}
	}
	return all, err
}

// serves reports whether a service has an instance that runs.
func (p *Project) serves(s api.Service) bool {
	return slices.ContainsFunc(p.Instances[s.Name], func(i api.Instance) bool { return i.State == cluster.Active && i.Desired == cluster.WantActive })
}

// StartStopped follows a manifest's plan that has been applied. If any of its services has a
// stopped instance, it starts them as up does, and waits until they are up.
func (p *Project) StartStopped(ctx context.Context, plan *deploy.Plan) error {
	w, stopped := newWatch(p), false
	for _, step := range plan.ServiceSteps() {
		if p.Has(step.Name) { // an entry may name another project
			w.expect(step.Name, step.Revision, step.Effect)
			stopped = stopped || slices.ContainsFunc(w.goals[step.Name].down, func(i api.Instance) bool { return i.Desired == cluster.WantStopped })
		}
	}
	if !stopped {
		return nil
	}
	_, err := w.wait(ctx, 0)
	return err
}

// withDependencies adds the services that these depend on, directly or through others.
func (p *Project) withDependencies(selected []api.Service) (all []api.Service) {
	needed := namesOf(selected, serviceName)
	for _, s := range slices.Backward(p.Services) {
		if slices.Contains(needed, s.Name) {
			all = append(all, s)
			needed = append(needed, namesOf(s.DependsOn, func(d cluster.Dependency) string { return d.Service })...)
		}
	}
	return all
}

// Stop stops services, dependents first, and waits until they have stopped. A non-nil grace
// overrides their grace periods for this stop only.
func (p *Project) Stop(ctx context.Context, selected []api.Service, grace *time.Duration) error {
	for _, layer := range stopOrder(selected) {
		if err := p.stop(ctx, layer, stopOptions{grace: grace}); err != nil {
			return err
		}
		for _, s := range where(layer, func(s api.Service) bool { return s.State != api.ServiceEnded }) {
			p.Observer.Send(StatusChanged{composeName(s), "stopped"})
		}
	}
	return nil
}

// stopOrder splits services, given in start order, into layers. Dependents come before their
// dependencies.
func stopOrder(all []api.Service) (layers [][]api.Service) {
	depth := map[string]int{}
	for _, s := range slices.Backward(all) {
		for _, d := range s.DependsOn {
			depth[d.Service] = max(depth[d.Service], depth[s.Name]+1)
		}
		for len(layers) <= depth[s.Name] {
			layers = append(layers, nil)
		}
		layers[depth[s.Name]] = append(layers[depth[s.Name]], s)
	}
	return layers
}

type stopOptions struct {
	again bool           // stop completed instances, too, so that they run again at the next up
	grace *time.Duration // replaces the grace periods
}

// stop stops the instances of services, and waits until they are inactive.
func (p *Project) stop(ctx context.Context, selected []api.Service, o stopOptions) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	stopping, err := p.requestStop(ctx, selected, o)
	if err != nil {
		return err
	}
	_, err = p.Client.Wait(ctx, stopping, client.Inactive, p.missingWarner())
	return err
}

// missingWarner returns a function that warns, once per node, that an instance waits for a missing
// node.
func (p *Project) missingWarner() func(api.Instance) {
	warned := map[string]bool{}
	return func(i api.Instance) {
		away := i.State == cluster.Missing || i.State == cluster.Deleting && i.Reason != ""
		if away && !warned[i.Node] {
			warned[i.Node] = true
			p.warn("waiting for the node of %s, which does not answer; the request stays if you interrupt this, "+
				"and if the node is gone for good, an operator can run `ciao evacuate --lost --restore %s`, which restores its local data from backups", i.Name, i.Node)
		}
	}
}

// stopTimeout covers the drain of a routed instance, and its stop.
const stopTimeout = 2*time.Duration(cluster.MaxStopGrace) + time.Minute

// requestStop returns the instances that it has asked to stop.
func (p *Project) requestStop(ctx context.Context, selected []api.Service, o stopOptions) (stopping []api.Instance, err error) {
	for _, s := range selected {
		for _, i := range p.Instances[s.Name] {
			switch {
			case completed(i) && !o.again || i.Desired == cluster.WantDeleted:
				continue
			case o.grace != nil:
				_, err = p.Client.StopInstanceWithin(ctx, i.ID, *o.grace)
			default:
				_, err = p.Client.StopInstance(ctx, i.ID)
			}
			if p.unlessDeleted(ctx, i.ID, err) != nil {
				return nil, err
			}
			stopping = append(stopping, i)
		}
	}
	return stopping, nil
}

// delete deletes services that are in start order, whatever data they hold, and waits until they
// are gone.
func (p *Project) delete(ctx context.Context, doomed []api.Service) error {
	if err := p.requestDeletion(ctx, doomed); err != nil {
		return err
	}
	warn := p.missingWarner()
	for _, s := range slices.Backward(doomed) {
		for _, i := range p.Instances[s.Name] {
			warn(i)
		}
		_, err := p.Client.WaitServices(ctx, []client.ServiceGoal{{Name: s.ID, Gone: true}}, func(now api.Service) {
			p.Observer.Send(Stopping{composeName(s), now.Reason})
		})
		p.Observer.Send(Settled{})
		if err != nil {
			return err
		}
		p.Observer.Send(StatusChanged{composeName(s), "deleted"})
	}
	return nil
}

func (p *Project) requestDeletion(ctx context.Context, doomed []api.Service) error {
	for _, s := range slices.Backward(doomed) {
		if s.State == api.ServiceDeleting {
			continue
		}
		if err := unlessGone(p.Client.DeleteService(ctx, s.ID)); err != nil {
			return err
		}
	}
	return nil
}

// adoptionTimeout bounds the wait for instances to adopt a new grace period.
const adoptionTimeout = 5 * time.Second

// setGrace gives the running services another grace period, unless that is nil. The next up
// restores theirs.
func (p *Project) setGrace(ctx context.Context, selected []api.Service, grace *time.Duration) error {
	if grace == nil {
		return nil
	}
	active := func(i api.Instance) bool { return i.State == cluster.Active }
	revisions := map[string]uint64{}
	for _, s := range selected {
		if s.State == api.ServiceDeleting || !slices.ContainsFunc(p.Instances[s.Name], active) {
			continue
		}
		w := p.Workloads[s.Workload]
		w.StopGrace = grace.String()
		applied, err := p.adjust(ctx, s, w)
		if err != nil {
			return fmt.Errorf("apply --timeout to %s: %w; run the command without it", composeName(s), err)
		}
		p.Workloads[s.Workload], revisions[s.Name] = w, applied.Revision
	}
	limited, cancel := context.WithTimeout(ctx, adoptionTimeout)
	defer cancel()
	err := p.Client.OnChange(limited, []string{"instance"}, func() (bool, error) {
		members, err := p.Client.Instances(limited, client.InstanceFilter{Labels: []string{cluster.ComposeProjectLabel + "=" + p.Name}})
		return !slices.ContainsFunc(members, func(i api.Instance) bool { return active(i) && i.Revision < revisions[i.Service] }), err
	})
	if err != nil && ctx.Err() == nil {
		p.warn("instances with an unfinished update keep their stop_grace_period")
	}
	return ctx.Err()
}

// adjust changes a service's ports or grace period without restarting it. It fails if the request
// would also deploy another version, as happens after a build or a rollback.
func (p *Project) adjust(ctx context.Context, s api.Service, w api.Workload) (api.Applied, error) {
	put, err := withWorkload(s, w)
	if err != nil {
		return api.Applied{}, err
	}
	plan, err := p.Client.Plan(ctx, api.PlanRequest{Services: []api.PlannedService{{Name: s.Name, PutService: put}}})
	if err != nil {
		return api.Applied{}, err
	}
	if slices.ContainsFunc(plan.Services, func(step api.PlanStep) bool { return step.Effect != cluster.EffectNone }) {
		return api.Applied{}, conflict("changing it now would also deploy another version; run `ciao compose up` first")
	}
	return p.Client.PutService(ctx, s.Name, put) // if the plan was refused, this returns the reason
}

// withWorkload returns the request that gives a service an edited copy of its workload.
func withWorkload(s api.Service, w api.Workload) (api.PutService, error) {
	var recipe api.CreateWorkload
	shown, err := json.Marshal(w)
	if err == nil {
		err = json.Unmarshal(shown, &recipe)
	}
	return api.PutService{
		Workload:  s.Workload,
		Recipe:    &recipe,
		Project:   s.Project,
		Labels:    s.Labels,
		Update:    *cmp.Or(s.DeclaredUpdate, &s.Update), // older controllers send only the latter
		OnLost:    s.OnLost,
		Aliases:   s.Aliases,
		DependsOn: s.DependsOn,
		Routes:    s.Routes,
	}, err
}

// rotationTimeout bounds the wait for the revisions that a new value of a secret causes.
const rotationTimeout = 5 * time.Second

// awaitRotation waits until the services that read a rotated secret have started to update. Until
// then they would appear ready.
func (p *Project) awaitRotation(ctx context.Context, changes []supply.Change) (rotated bool, err error) {
	readers := where(p.Services, func(s api.Service) bool {
		return slices.ContainsFunc(changes, func(c supply.Change) bool {
			return c.Kind == "secret" && c.Result == api.PutChanged && slices.Contains(p.Workloads[s.Workload].Secrets, c.Name)
		})
	})
	limited, cancel := context.WithTimeout(ctx, rotationTimeout)
	defer cancel()
	for _, s := range readers {
		_ = p.Client.OnChange(limited, []string{"service"}, func() (bool, error) { // a rollback gets no revision
			now, err := p.Client.Service(limited, s.ID)
			return now.Revision != s.Revision, err
		})
	}
	return len(readers) > 0, ctx.Err()
}
