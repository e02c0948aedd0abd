package plan

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/net/securitygroup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// Request lists the requests that applying a manifest would make, in the order of its fields.
type Request struct {
	NewTenant *usecase.TenantRequest   // creates the tenant of the plan
	Limits    map[string]cluster.Limit // of NewTenant

	Prune              string   // a project whose other services and jobs are deleted
	PruneOnly          []string // limits pruning to these services; without Prune, they have left the files but are kept
	Unlisted           []string // services that are in the files, but not in this request
	SparedLabel        string   // services with this label are pruned only if PruneOnly names them
	Collect            []string // images that are deleted if they are unused
	Images             []usecase.ImageRequest
	Renamed            map[string]string // ids of the Images that exist already, by their new names
	Secrets            []Secret
	Volumes            []usecase.VolumeRequest
	SecurityGroups     []cluster.SecurityGroup
	Workloads, Recipes []usecase.WorkloadRequest
	Services           []Service
	Rollbacks          []Rollback
	Jobs               []Job
	Instances          []usecase.InstanceRequest

	Recreate []string // services that the client deletes before it puts them

	Force    bool // pruning may discard local data
	TakeOver bool // services and jobs may leave their project, and recipes replace the workloads of others
}

// Secret is a secret to create or rotate.
type Secret struct {
	Name, Project string
	Value         []byte
}

// Plan is what a request would do. It is incomplete if there are refusals.
type Plan struct {
	Refusals               []Refusal
	Pruned, Services, Jobs []Step
	Unused                 []string // of the images to collect
	Secrets                []Change
	Rollbacks              []service.Result

	SecurityGroups, PrunedSecurityGroups []Step
	Notes, Warnings                      []string

	Architectures []cluster.Architecture // of the nodes that run containers, the most common first
}

// Step describes a service, job or security group before its change, and that change.
type Step struct {
	Kind, Name      string
	Tag             usecase.Tag // empty if it does not exist
	Project         string
	Count, NewCount int // of a service
	// AwaitsVolumes says that a later service of the request has to give up or share a volume.
	AwaitsVolumes bool
	// ProjectSize is as in service.Request. It is set for the first service of a project.
	ProjectSize int

	Service service.Result // of the PUT of a service; a pruned service or job has only Notes
	Job     Change         // of the PUT of a job

	SecurityGroup securitygroup.Change // of the PUT of a security group
}

// Plan tries a request in one transaction, which it discards. It returns at most one refusal more
// than cluster.MaxProblems.
func (p Planner) Plan(ctx context.Context, tenant string, request Request) (plan Plan, err error) {
	others := len(request.Workloads) + len(request.Recipes) + len(request.Services) + len(request.Jobs) +
		len(request.Images) + len(request.Secrets) + len(request.Volumes) + len(request.Rollbacks) + len(request.SecurityGroups)
	var before state.UsageRow
	plan.Refusals, err = p.try(ctx, tenant, others, request.Instances, func(t *trial) {
		if request.NewTenant != nil {
			t.note(Refusal{List: RefusedTenant, Err: t.CreateTenant(*request.NewTenant, request.Limits)})
			t.stopIfRefused()
		}
		plan = Plan{Architectures: state.Architectures(t.Tx, func(n cluster.Node) bool { return slices.Contains(n.Kinds, cluster.KindContainer) })}
		p := planning{trial: t, request: request, plan: &plan, users: usersOf(t.Tx, tenant, request.listed(), request.projects()), refused: map[string]bool{}}
		exposed := exposureOf(t.Tx, tenant)
		p.rememberDeparted()
		p.prune()
		before, _ = state.Usages.Get(t.Tx, tenant) // without it, no step gets as far as a quota
		p.assumeContent()
		t.each(RefusedSecurityGroup, len(request.SecurityGroups), p.putSecurityGroup)
		t.createWorkloads(request.Workloads)
		t.each(RefusedRecipe, len(request.Recipes), p.putRecipe)
		t.stopIfRefused() // the others would only miss those workloads
		t.each(RefusedService, len(request.Services), p.putService)
		if len(t.refusals) == 0 {
			t.each(RefusedService, len(request.Services), p.checkAwaitedVolumes)
			t.each(RefusedService, len(request.Services), p.checkRecreation)
		}
		t.each(RefusedService, len(request.Services), p.checkRename) // in any case: the Force that another refusal advises permits this, too
		t.each(RefusedRollback, len(request.Rollbacks), p.rollBack)
		t.each(RefusedJob, len(request.Jobs), p.putJob)
		t.createInstances(request.Instances)
		plan.Notes, plan.Warnings = exposureOf(t.Tx, tenant).since(exposed)
		for _, step := range plan.Services {
			if note := service.Interruption(t.Tx, step.Service); note != "" {
				plan.Notes = append(plan.Notes, note)
			}
			plan.Notes = append(plan.Notes, service.KeptProtections(step.Service.Service)...)
		}
		p.concludeSecurityGroups()
	})
	for n, r := range plan.Refusals {
		if over, found := errors.AsType[*quota.Refusal](r.Err); found && len(request.Services) > 0 {
			plan.Refusals[n].Err = restated{r.Err, strings.Replace(r.Err.Error(), over.Error(), over.Since(before.Usage).Error(), 1)}
		}
	}
	return plan, err
}

// restated is an error with another message.
type restated struct {
	error
	message string
}

func (r restated) Error() string { return r.message }
func (r restated) Unwrap() error { return r.error }

type planning struct {
	*trial
	request Request
	plan    *Plan
	users   workloadUsers   // before anything changes
	refused map[string]bool // names of services
}

func (r Request) projects() map[string]bool {
	projects := map[string]bool{r.Prune: true}
	for _, put := range r.Services {
		projects[put.Spec.Project] = true
	}
	for _, put := range r.Jobs {
		projects[put.Spec.Project] = true
	}
	return projects
}

// addressesOf returns the number of addresses that a new project's services and instances need.
func (r Request) addressesOf(project string) (n int) {
	for _, put := range r.Services {
		switch {
		case put.Spec.Project != project:
		case put.KeepCount:
			n += 2
		default:
			n += 1 + put.Spec.Count
		}
	}
	return n
}

// listed has the services and jobs of a request, as "service NAME" and "job NAME".
func (r Request) listed() map[string]bool {
	listed := map[string]bool{}
	for _, put := range r.Services {
		listed["service "+put.Name] = true
	}
	for _, put := range r.Jobs {
		listed["job "+put.Name] = true
	}
	return listed
}

func serviceStep(s cluster.Service) Step {
	return Step{Kind: "service", Name: s.Name, Tag: usecase.TagOf(s), Project: s.Spec.Project, Count: s.Spec.Count}
}

func jobStep(j cluster.Job) Step {
	return Step{Kind: "job", Name: j.Name, Tag: usecase.TagOf(j), Project: j.Spec.Project}
}

// assumeContent stores the images, secrets and volumes that the rest of a plan may use.
func (p planning) assumeContent() {
	before := len(p.refusals)
	p.each(RefusedImage, len(p.request.Collect), p.collectImage)
	p.each(RefusedImage, len(p.request.Images), p.assumeImage)
	p.each(RefusedSecret, len(p.request.Secrets), p.putSecret)
	if len(p.refusals) == before {
		p.each(RefusedVolume, len(p.request.Volumes), func(n int) error { return p.CreateVolume(p.request.Volumes[n]) })
	}
	if len(p.refusals) > before { // the workloads would only miss them
		p.stopIfRefused()
	}
}

func (p planning) collectImage(n int) error {
	id, err := p.CollectImage(p.request.Collect[n])
	if id != "" {
		p.plan.Unused = append(p.plan.Unused, id)
	}
	return err
}

func (p planning) assumeImage(n int) error {
	image := p.request.Images[n]
	if id := p.request.Renamed[image.Name]; id != "" {
		return p.AssumeRename(id, image.Name)
	}
	return p.AssumeImage(image)
}

func (p planning) putSecret(n int) error {
	wanted := p.request.Secrets[n]
	created, changed, err := p.planner.Secrets.Put(p.Tx, p.tenant, wanted.Name, wanted.Project, wanted.Value)
	change := Change{Created: created}
	if changed {
		change.Fields = []string{"value"}
	}
	p.plan.Secrets = append(p.plan.Secrets, change)
	return err
}

func (p planning) putRecipe(n int) error {
	workload, err := p.planner.Controller.NewWorkload(p.tenant, p.request.Recipes[n])
	if err != nil {
		return err
	}
	if !p.request.TakeOver {
		if err := p.users.check(p.Tx, workload); err != nil {
			return err
		}
	}
	_, err = p.planner.Controller.Site().RecipeOf(p.Tx, p.tenant, workload.Name, &workload)
	return err
}

func (p planning) putService(n int) error {
	put := p.request.Services[n]
	if put.Amend || len(put.Match) > 0 {
		resolved, err := put.resolve(p.Tx, Precondition{Match: put.Match})
		if err != nil {
			return err
		}
		put = resolved
	}
	step := Step{Kind: "service", Name: put.Name}
	if old, err := state.Services.Find(p.Tx, p.tenant, put.Name); err == nil {
		step = serviceStep(old)
	}
	if put.Spec.Project != "" && state.ProjectSubnet(p.Tx, p.tenant, put.Spec.Project) == "" {
		step.ProjectSize = p.request.addressesOf(put.Spec.Project)
		put.ProjectSize = step.ProjectSize
	}
	put.AwaitVolumes = true // checkAwaitedVolumes follows the last service
	err := p.checkProject(step, put.Spec.Project)
	if err == nil {
		step.Service, err = p.planner.putService(p.Tx, put)
	}
	if err != nil {
		p.refused[put.Name] = true
		if p.followsFromRefusal(put, err) {
			return p.checkLosses(put)
		}
		return err
	}
	changed := step.Service.Created || len(step.Service.Fields) > 0
	now, err := state.Services.Find(p.Tx, p.tenant, put.Name)
	step.NewCount, step.AwaitsVolumes = now.Spec.Count, changed && state.IsClaimed(state.CheckVolumeClaims(p.Tx, now))
	p.plan.Services = append(p.plan.Services, step)
	if err != nil || !changed && !slices.Contains(p.request.Recreate, put.Name) {
		return err
	}
	return cluster.Wrap(p.Reserve(p.planner.Controller.Site(), now), "service %q", put.Name)
}

// checkRecreation refuses to delete a service that could not be created again. Unlike an update, a
// new service cannot take over the quota of its predecessor.
func (p planning) checkRecreation(n int) error {
	name := p.request.Services[n].Name
	if !slices.Contains(p.request.Recreate, name) {
		return nil
	}
	s, err := state.Services.Find(p.Tx, p.tenant, name)
	if err != nil {
		return err
	}
	return cluster.Wrap(p.CheckRecreation(p.planner.Controller.Site(), s), "recreating service %q", name)
}

// followsFromRefusal reports whether a service is refused only because a dependency was.
func (p planning) followsFromRefusal(put Service, err error) bool {
	problems, _ := errors.AsType[cluster.Problems](err)
	return len(problems) > 0 && strings.HasPrefix(problems[0].Path, "depends_on[") &&
		slices.ContainsFunc(put.Spec.DependsOn, func(d cluster.Dependency) bool { return d.Service != put.Name && p.refused[d.Service] })
}

// checkLosses checks for data loss in a service whose dependency was refused, because the Force
// that overrides that refusal would also permit the loss.
func (p planning) checkLosses(put Service) error {
	put.Spec.DependsOn = nil
	if _, err := p.planner.putService(p.Tx, put); cluster.CauseOf(err) != "" {
		return err
	}
	return nil
}

// checkAwaitedVolumes refuses a service that still cannot have its volumes when all services have
// been put. Until then that is allowed, so that their order does not matter.
func (p planning) checkAwaitedVolumes(n int) error {
	step := p.plan.Services[n]
	if !step.AwaitsVolumes {
		return nil
	}
	s, err := state.Services.Find(p.Tx, p.tenant, step.Name)
	return cluster.Wrap(cmp.Or(err, state.CheckVolumeClaims(p.Tx, s)), "service %q", step.Name)
}

func (p planning) putJob(n int) error {
	put := p.request.Jobs[n]
	step := Step{Kind: "job", Name: put.Name}
	if old, err := state.Jobs.Find(p.Tx, p.tenant, put.Name); err == nil {
		step = jobStep(old)
	}
	err := p.checkProject(step, put.Spec.Project)
	if err == nil {
		step.Job, err = p.planner.putJob(p.Tx, put)
	}
	p.plan.Jobs = append(p.plan.Jobs, step)
	return err
}

// checkProject refuses to take a service, job or security group from another project.
func (p planning) checkProject(old Step, project string) error {
	if old.Project != "" && old.Project != project && !p.request.TakeOver {
		return state.Conflictf("%s %s belongs to the manifest named %s; give this one another name, or use --take-over",
			old.Kind, old.Name, old.Project)
	}
	return nil
}
