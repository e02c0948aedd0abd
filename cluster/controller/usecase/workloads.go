package usecase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// CreateWorkload adds a recipe. ErrPermission: a tenant may not make public ones.
func (c *Controller) CreateWorkload(ctx context.Context, scope string, request WorkloadRequest) (cluster.Workload, error) {
	workload, err := c.NewWorkload(scope, request)
	if err != nil {
		return workload, err
	}
	return workload, AddRow(ctx, c, state.Workloads, workload)
}

// NewWorkload validates a request and returns the row for it, which it does not store.
func (c *Controller) NewWorkload(scope string, request WorkloadRequest) (cluster.Workload, error) {
	workload := cluster.Workload{
		ID: uuid.NewString(), Name: request.Name, Tenant: scope, Visibility: request.Visibility,
		Spec: request.Spec.WithDefaults(), Created: time.Now().UTC(),
	}
	workload.Visibility = cmp.Or(workload.Visibility, ownVisibility(scope))
	return workload, c.validateWorkload(workload)
}

// ownVisibility is that of what a scope makes, unless it asks for another.
func ownVisibility(scope string) cluster.Visibility {
	if scope == Operator {
		return cluster.Public
	}
	return cluster.Private
}

func (c *Controller) validateWorkload(workload cluster.Workload) error {
	var problems cluster.Problems
	checkName("name", workload.Name, &problems)
	switch workload.Visibility {
	case ownVisibility(workload.Tenant):
	case cluster.Public:
		return fmt.Errorf("workload %q: %w: only an operator can create public workloads; make it private", workload.Name, cluster.ErrPermission)
	case cluster.Private:
		problems.Add("visibility", "a private workload belongs to a tenant; act as that tenant to create it")
	default:
		problems.Add("visibility", "%q is not a visibility; use public or private", workload.Visibility)
	}
	var more cluster.Problems
	if err := cmp.Or(workload.Spec.Validate(), c.site.CheckRestart(workload.Spec)); errors.As(err, &more) {
		problems = append(problems, more...)
	}
	if len(workload.Spec.CloudInit) <= cluster.MaxCloudInit { // more is refused above
		if err := seed.ValidateUserData([]byte(workload.Spec.CloudInit)); err != nil {
			problems.Add("cloud_init", "%s", err)
		}
	}
	for k, v := range workload.Spec.Volumes {
		c.checkStorage(fmt.Sprintf("volumes[%d].storage", k), v.Storage, &problems)
	}
	return problems.Err()
}

// Workloads lists a tenant's own and all public workloads; the operator sees all.
func (c *Controller) Workloads(ctx context.Context, scope string, p Page) ([]cluster.Workload, string, error) {
	return ListRows(ctx, c, state.Workloads, scope, p)
}

// WorkloadName is the name of a workload, or its id when it is gone.
func (c *Controller) WorkloadName(id string) string {
	return state.WorkloadName(c.store.Latest(), id)
}

// ServiceName is the name of a service, or its id when it is gone.
func (c *Controller) ServiceName(id string) string { return state.ServiceName(c.store.Latest(), id) }

// JobName is the name of a job, or its id when it is gone.
func (c *Controller) JobName(id string) string { return state.JobName(c.store.Latest(), id) }

// Workload looks a workload up by id or name; a tenant's own goes before a public one of the same
// name.
func (c *Controller) Workload(ctx context.Context, scope, ref string) (cluster.Workload, error) {
	return FindRow(ctx, c, state.Workloads, scope, ref)
}

// DeleteWorkload deletes a workload without instances, else ErrConflict. An instance that is being
// created at the same moment has its own copy of the recipe.
func (c *Controller) DeleteWorkload(ctx context.Context, scope, ref string, match ...Tag) error {
	return c.afterDeletions(ctx, scope, func(tx store.Tx) error {
		workload, err := findOwn(tx, state.Workloads, scope, ref, match...)
		if err != nil {
			return err
		}
		event := cluster.Event{Severity: cluster.Info, Tenant: workload.Tenant, Reason: "WorkloadDeleted", Message: "Workload " + workload.Name + " was deleted."}
		return errors.Join(unused(tx, workload), state.Workloads.Remove(tx, workload), state.PutEvent(tx, event))
	})
}

// unused refuses a workload with instances, and names some.
func unused(r store.Reader, workload cluster.Workload) error {
	for s := range state.ServicesUsing(r, workload.ID) {
		return fmt.Errorf("workload %q: %w: the current or previous revision of service %s uses it; delete the service first", workload.Name, cluster.ErrConflict, s.Name)
	}
	const shown = 5
	var users []string
	count := 0
	use := func(instance cluster.Instance) {
		if count++; count <= shown {
			users = append(users, instance.Name)
		}
	}
	for instance := range state.Instances.InScope(r, workload.Tenant, state.ByWorkload, workload.ID) {
		use(instance)
	}
	for j := range state.Jobs.All(r) {
		if j.Recipe.Workload == workload.ID && !j.Deleting {
			return fmt.Errorf("workload %q: %w: job %s uses it; delete the job first", workload.Name, cluster.ErrConflict, j.Name)
		}
	}
	for batch := range state.Batches.All(r) {
		if batch.Template.Workload == workload.ID {
			for instance := range batch.Instances(batch.Unfolded) {
				use(instance)
			}
		}
	}
	if count == 0 {
		return nil
	}
	names := strings.Join(users, ", ")
	if count > shown {
		names += fmt.Sprintf(" and %d more", count-shown)
	}
	return fmt.Errorf("workload %q: %w: it is used by %s; delete them first", workload.Name, cluster.ErrConflict, names)
}
