package project

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// RunOptions say how a one-off container differs from its service's.
type RunOptions struct {
	Service string // in the Compose file
	// Command replaces the service's, unless it is empty.
	Command []string
	// Entrypoint replaces the service's and drops its command, unless it is nil.
	Entrypoint      []string
	Environment     map[string]string // extends the service's
	User, Directory string
	Ports           bool               // publish the service's ports
	Publish         []cluster.PortSpec // published instead of the service's ports
	OneOff          cluster.OneOff
}

// PrepareRun brings up the dependencies of a service, and supplies its images, volumes and secrets.
// It leaves the service itself alone. files are those that were loaded for that one service. The
// result is the request for its one-off container.
func (p *Project) PrepareRun(ctx context.Context, files *compose.Project, run RunOptions, options UpOptions) (api.CreateRun, error) {
	u := &upRun{UpOptions: options, project: files, client: p.Client, before: p, task: &task{service: run.Service}}
	n := u.taskEntry()
	if n < 0 {
		return api.CreateRun{}, cluster.NotFound("service", run.Service)
	}
	// An isolated service's security groups open only its own ports, and run must not change them.
	if _, isolated := files.Isolation.Isolated[files.Files.Services[n].Name]; isolated && len(run.Publish) > 0 {
		return api.CreateRun{}, conflict("service %s has only internal networks, which would block the port; "+
			"add the port to the service's ports, and use --service-ports", run.Service)
	}
	if _, err := run.apply(*u.specOf(n)); err != nil { // before anything has changed
		return api.CreateRun{}, err
	}
	if _, err := u.runOrInterrupt(ctx); err != nil {
		return api.CreateRun{}, err
	}
	spec, err := run.apply(u.task.spec)
	labels := maps.Clone(u.task.entry.Labels)
	labels[cluster.ComposeOneOffLabel] = u.task.entry.Name
	return api.CreateRun{
		Recipe:  new(api.NewWorkload(u.task.entry.Name, cluster.Private, spec)),
		OneOff:  run.OneOff,
		Pull:    slices.Contains(u.pulled, u.task.entry.Name),
		Project: p.Name,
		Labels:  labels,
	}, err
}

// apply returns the workload of a one-off container. As with Docker, it has the named volumes of
// its service, and new anonymous ones.
func (r RunOptions) apply(spec cluster.WorkloadSpec) (cluster.WorkloadSpec, error) {
	if r.Entrypoint != nil {
		spec.Entrypoint, spec.Command = r.Entrypoint, nil
	}
	if len(r.Command) > 0 {
		spec.Command = r.Command
	}
	if !r.Ports {
		spec.Ports = r.Publish
	}
	spec.User, spec.Directory = cmp.Or(r.User, spec.User), cmp.Or(r.Directory, spec.Directory)
	spec.Requirements.Spread = ""
	spec.Volumes = slices.Clone(spec.Volumes)
	for n, v := range spec.Volumes {
		spec.Volumes[n].Shared, spec.Volumes[n].Ephemeral = v.Volume != "", v.Volume == ""
	}
	spec, err := spec.WithEnvironment(r.Environment)
	return spec, cmp.Or(err, spec.Validate())
}

// task is the service for which run prepares a one-off container.
type task struct {
	service string // in the Compose file
	entry   config.Service
	spec    cluster.WorkloadSpec
}

func (u *upRun) taskEntry() int {
	return slices.IndexFunc(u.project.Files.Services, func(s config.Service) bool { return s.Aliases[0] == u.task.service })
}

// checkTask refuses a one-off container whose mounts up would refuse for its service, or that
// would defeat a later up: a volume that it has written to no longer counts as new.
func (u *upRun) checkTask(ctx context.Context) error {
	if u.task == nil || u.Force {
		return nil
	}
	n := u.taskEntry()
	name := u.project.Files.Services[n].Name
	for _, entry := range u.specOf(n).Volumes {
		if u.before.awaitsCopy(name, entry) {
			return deploy.Unchanged(config.Errors{conflict("%s has data in a VOLUME of its image, which only an unused volume %s gets a copy of; "+
				"finish `ciao compose up %[1]s` first, or use --force", u.task.service, entry.Volume)})
		}
	}
	options, swaps := u.planOptions(), false
	options.Observer = nil
	options.Explain = func(service string, found cluster.Diagnosis) error {
		swaps = swaps || service == name && (found.Cause == cluster.CauseVolume || found.Cause == cluster.CauseOwnVolume)
		return nil
	}
	if _, err := deploy.NewPlan(ctx, u.client, u.project.Files, options); swaps {
		return err
	}
	return nil // other refusals concern only the service, or recur in the plan of its dependencies
}

// awaitsCopy reports whether a task's own service has VOLUME data that the next up would copy to
// the unused volume of an entry. Once that update is pending, the controller reserves the volume.
func (p *Project) awaitsCopy(service string, entry cluster.VolumeSpec) bool {
	used := func(v api.Volume) bool {
		placed := v.Node != "" || v.Storage == cluster.StorageCeph && (v.Instance != "" || v.LastTarget != "")
		return (v.Name == entry.Volume || v.ID == entry.Volume) && placed
	}
	holds := func(s api.Service) bool { return s.Name == service && p.holdsData(s) }
	return entry.Volume != "" && !slices.ContainsFunc(p.Volumes, used) && slices.ContainsFunc(p.Services, holds)
}

// withdrawTask takes the task's service out of the files, once its supplies are prepared.
func (u *upRun) withdrawTask() {
	if u.task == nil {
		return
	}
	n := u.taskEntry()
	u.task.entry, u.task.spec = u.project.Files.Services[n], *u.specOf(n)
	u.project.Files.RemoveService(n)
}

// removeOneOffs deletes one-off containers, and waits until they have released their volumes and
// secrets. As with Docker, one that still runs is deleted only as an orphan.
func (t *Teardown) removeOneOffs(ctx context.Context) error {
	p := t.Project
	var doomed []api.Instance
	for _, i := range p.OneOffs() {
		switch ended, _ := client.Inactive(i, false); {
		case t.options.Partial && !includes(t.selected, i.Labels[cluster.ComposeOneOffLabel]):
		case ended || t.options.Orphans:
			doomed = append(doomed, i)
		default:
			p.note("the one-off container %s still runs; `down --remove-orphans` deletes it", i.Name)
		}
	}
	for _, i := range doomed {
		if err := unlessGone(p.Client.DeleteJob(ctx, i.Job)); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(cluster.MaxStopGrace)+time.Minute)
	defer cancel()
	_, err := p.Client.Wait(ctx, doomed, client.Deleted, nil)
	if err == nil {
		p.reportDeleted(KindOneOffs, namesOf(doomed, nouns.Instances.Name))
	}
	return err
}

// OneOffs returns the containers that run has created.
func (p *Project) OneOffs() []api.Instance {
	return where(p.Instances[""], func(i api.Instance) bool { return i.Job != "" && i.Labels[cluster.ComposeOneOffLabel] != "" })
}
