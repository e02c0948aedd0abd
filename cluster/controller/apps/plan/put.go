package plan

import (
	"cmp"
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// Planner runs the use cases of this package.
type Planner struct {
	Controller *usecase.Controller
	Secrets    *secret.Vault
}

// Service declares a service. Edit, if set, creates or replaces its workload.
type Service struct {
	service.Request
	Edit *usecase.WorkloadRequest
	// Amend changes only the workload of an existing service, and ignores Spec.
	Amend bool
	// Match is the precondition of a service in a plan.
	Match []usecase.Tag
}

// resolve checks the precondition, and completes the request with what it keeps of the service.
func (s Service) resolve(r store.Reader, only Precondition) (_ Service, err error) {
	deleting := func(s cluster.Service) bool { return s.Deleting }
	if s.Name, err = resolve(r, state.Services, s.Tenant, s.Name, only, deleting, "ciao apply"); err != nil || !s.Amend {
		return s, err
	}
	old, err := state.Services.Find(r, s.Tenant, s.Name)
	s.Spec, s.KeepUploads = old.Spec, true
	return s, err
}

// Job declares a job. Edit, if set, creates or replaces its workload.
type Job struct {
	job.Request
	Edit *usecase.WorkloadRequest
}

// Change says what a PUT of a job or secret did.
type Change struct {
	Created bool
	Fields  []string // that differ; none if nothing has changed
}

// Precondition limits a PUT.
type Precondition struct {
	Match []usecase.Tag // if any, the resource must exist and have one of them
	New   bool          // the resource must not exist
}

// PutService creates a service or makes it match. The request's Name may be an id.
func (p Planner) PutService(ctx context.Context, wanted Service, only Precondition) (result service.Result, err error) {
	err = p.Controller.Transact(ctx, wanted.Tenant, func(tx store.Tx) error {
		resolved, err := wanted.resolve(tx, only)
		if err == nil {
			result, err = p.putService(tx, resolved)
		}
		return err
	})
	return result, err
}

// PutJob creates a job or makes it match. The request's Name may be an id.
func (p Planner) PutJob(ctx context.Context, wanted Job, only Precondition) (change Change, err error) {
	ref := wanted.Name
	err = p.Controller.Transact(ctx, wanted.Tenant, func(tx store.Tx) error {
		deleting := func(j cluster.Job) bool { return j.Deleting }
		if wanted.Name, err = resolve(tx, state.Jobs, wanted.Tenant, ref, only, deleting, "ciao update job"); err != nil {
			return err
		}
		change, err = p.putJob(tx, wanted)
		return err
	})
	return change, err
}

// resolve checks the precondition of a PUT, and returns the name of its resource. command is the
// one that changes an existing resource.
func resolve[T any](r store.Reader, noun *state.Owned[T], tenant, ref string, only Precondition, deleting func(T) bool, command string) (string, error) {
	old, missing := noun.Find(r, tenant, ref)
	if missing != nil {
		if len(only.Match) > 0 || cluster.ValidID(ref) {
			return "", missing
		}
		return ref, nil
	}
	name := noun.Meta(old).Name
	if only.New && !deleting(old) {
		return "", state.Final(cluster.NameTaken(noun.Any.Word(), name, "choose another, or change it with `"+command+"`"))
	}
	return name, usecase.CheckMatch(noun.Any.Word(), ref, old, only.Match)
}

func (p Planner) putService(tx store.Tx, wanted Service) (_ service.Result, err error) {
	if wanted.Edit != nil {
		edit := *wanted.Edit
		edit.Spec.OnExit = cmp.Or(edit.Spec.OnExit, cluster.RestartAlways)
		if wanted.Recipe, err = p.recipe(tx, wanted.Tenant, "service "+wanted.Name, wanted.Spec.Project, edit, wanted.TakeOver); err != nil {
			return service.Result{}, err
		}
	}
	return service.Put(tx, p.Controller.Site(), wanted.Request)
}

func (p Planner) putJob(tx store.Tx, wanted Job) (change Change, err error) {
	if wanted.Edit != nil {
		if wanted.Edited, err = p.recipe(tx, wanted.Tenant, "job "+wanted.Name, wanted.Spec.Project, *wanted.Edit, wanted.TakeOver); err != nil {
			return change, err
		}
	}
	change.Created, change.Fields, err = job.Put(tx, p.Controller.Site(), wanted.Request)
	return change, err
}

// recipe validates the workload of one service or job. The owner is "service NAME" or "job NAME".
func (p Planner) recipe(r store.Reader, tenant, owner, project string, edit usecase.WorkloadRequest, takeOver bool) (*cluster.Workload, error) {
	workload, err := p.Controller.NewWorkload(tenant, edit)
	if workload.Project = project; err != nil || takeOver {
		return &workload, err
	}
	return &workload, checkRecipe(r, owner, workload)
}
