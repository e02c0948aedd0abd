package job

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
)

// The use cases work in the caller's transaction, which must fail after an error. Those that take a
// job expect that the transaction has read it by its key.

// Request declares a job.
type Request struct {
	Tenant   string
	Name     string
	Spec     cluster.JobSpec
	Workload string            // name or id
	Edited   *cluster.Workload // replaces that workload; may be nil
	TakeOver bool              // allow it to run a workload that another project has replaced
}

// Put creates a job or makes it match. For an existing job it returns the keys that changed. A run
// that is under way keeps its count and the instances that it has.
func Put(tx store.Tx, site state.Site, request Request) (created bool, changed []string, err error) {
	var problems, more cluster.Problems
	problems.AddOwnerName("name", request.Name)
	errors.As(cron.Validate(request.Spec), &more)
	if err := append(problems, more...).Err(); err != nil {
		return false, nil, err
	}
	spec := request.Spec.WithDefaults()
	recipe, err := site.RecipeOf(tx, request.Tenant, request.Workload, request.Edited)
	if err != nil {
		return false, nil, err
	}
	if err := cmp.Or(checkRecipe(tx, request.Tenant, spec, recipe), state.CheckJobSharing(tx, request.Tenant, request.Name, recipe)); err != nil {
		return false, nil, err
	}
	if err := state.CheckJobGrants(tx, request.Tenant, request.Name, recipe.Spec); err != nil {
		return false, nil, cluster.Wrap(err, "job %q", request.Name)
	}
	now := time.Now().UTC()
	j, err := state.Jobs.Find(tx, request.Tenant, request.Name)
	if err != nil {
		return true, nil, state.Jobs.Add(tx, cluster.Job{
			ID:        uuid.NewString(),
			Name:      request.Name,
			Tenant:    request.Tenant,
			Spec:      spec,
			Recipe:    recipe,
			Scheduled: now,
			Created:   now,
		})
	}
	if err := checkLasting(j); err != nil {
		return false, nil, err
	}
	if request.Edited == nil && !request.TakeOver {
		if err := state.CheckRecipeOrigin(j.Recipe, recipe, spec.Project); err != nil {
			return false, nil, cluster.Wrap(err, "job %q", j.Name)
		}
	}
	if changed = differences(j, spec, recipe); len(changed) == 0 {
		return false, nil, nil
	}
	if spec.Schedule != j.Spec.Schedule || spec.TimeZone != j.Spec.TimeZone {
		skipUntil(&j, now)
	}
	j.Spec, j.Recipe = spec, recipe
	return false, changed, state.Jobs.Update(tx, j)
}

// skipUntil keeps a job from making up scheduled times until now.
func skipUntil(j *cluster.Job, now time.Time) {
	if now.After(j.Scheduled) {
		j.Scheduled = now
	}
}

func differences(j cluster.Job, spec cluster.JobSpec, recipe cluster.Recipe) []string {
	keys := slices.Concat(state.Differences(j.Spec, spec), state.Differences(j.Recipe.Spec, recipe.Spec))
	for _, key := range state.Differences(j.Recipe, recipe) {
		if key == "workload" || key == "image" {
			keys = append(keys, key)
		}
	}
	if state.CopiesOtherContent(recipe, state.VolumeDigests(j.Recipe)) {
		keys = append(keys, "volumes")
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// checkRecipe refuses a workload with which every run would fail, or leave something behind.
func checkRecipe(r store.Reader, tenant string, spec cluster.JobSpec, recipe cluster.Recipe) error {
	var problems cluster.Problems
	problems.AddIf(recipe.Spec.Restart == cluster.RestartAnyNode, "workload",
		"%s has restart: any-node, but the instance of a job never starts twice; remove it, or run the workload as a service", recipe.Name)
	together := min(spec.Count, spec.Parallel) > 1
	for n, v := range recipe.Spec.Volumes {
		problems.AddIf(v.Volume == "" && !v.Ephemeral, "workload",
			"volumes[%d] of %s would leave a new volume behind for each run; set `ephemeral: true`, or create a volume and name it with `volume:`", n, recipe.Name)
		problems.AddIf(v.Volume != "" && !v.Shared && together, "parallel", "must be 1, because volume %s can be attached to one instance at a time, unless it is shared", v.Volume)
		if v.Volume != "" {
			if _, err := state.Volumes.Find(r, tenant, v.Volume); err != nil {
				return cluster.Wrap(err, "workload %q", recipe.Name)
			}
		}
	}
	problems.AddIf(slices.ContainsFunc(recipe.Spec.Ports, cluster.PortSpec.OnIngress), "workload",
		"only a service can publish ports on the ingress nodes; publish those of %s at the CNCI", recipe.Name)
	problems.AddIf(together && slices.ContainsFunc(recipe.Spec.Ports, cluster.PortSpec.Named), "parallel",
		"must be 1, because a published port of %s can be forwarded to one instance at a time", recipe.Name)
	return problems.Err()
}

// checkLasting refuses a job that is about to go away.
func checkLasting(j cluster.Job) error {
	switch {
	case j.Deleting:
		return fmt.Errorf("job %q: %w: it is being deleted; wait until it is gone", j.Name, cluster.ErrConflict)
	case j.Lease > 0:
		return fmt.Errorf("job %q: %w: it is the temporary job of a `ciao run`; create a job of another name", j.Name, cluster.ErrConflict)
	}
	return nil
}

// Start starts a run with its first instance. The errors are those of [state.Admit], and
// ErrConflict if a run is under way.
func Start(tx store.Tx, site state.Site, j cluster.Job) (cluster.Job, error) {
	if err := checkLasting(j); err != nil {
		return j, err
	}
	if run, ok := underWay(j); ok {
		return j, fmt.Errorf("job %q: %w: run %d is under way; wait for it, or stop it with `ciao stop job %s`", j.Name, cluster.ErrConflict, run.Number, j.Name)
	}
	j, err := start(tx, site, j)
	return j, cluster.Wrap(err, "job %q", j.Name)
}

func start(tx store.Tx, site state.Site, j cluster.Job) (cluster.Job, error) {
	c := newChange(tx, site, j)
	err := errors.Join(c.begin(uuid.NewString(), time.Time{}), c.create(), c.save())
	return c.job, err
}

// Stop ends the run that is under way, if there is one. Scheduled times that it has overrun are not
// made up.
func Stop(tx store.Tx, j cluster.Job) (cluster.Job, error) {
	if run, ok := underWay(j); !ok || run.Ending != "" {
		return j, nil
	}
	c := newChange(tx, state.Site{}, j)
	c.run().Ending, c.run().Reason = cluster.RunStopped, ""
	skipUntil(&c.job, c.now)
	return c.job, errors.Join(c.save(), c.runEvent(cluster.Info, "RunStopped", "is stopped on request."))
}

// Delete begins to delete a job with its runs and their instances. Named volumes stay.
func Delete(tx store.Tx, j cluster.Job) error {
	if j.Deleting {
		return nil
	}
	j.Deleting = true
	return state.Jobs.Put(tx, j)
}

// ImageWorkload is the unstored workload of a temporary job that runs a container image. Its grace
// time is short, because most commands ignore SIGTERM as process 1, and a user waits for them.
func ImageWorkload(tenant, image string) cluster.Workload {
	spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: image, StopGrace: cluster.Duration(3 * time.Second)}
	return cluster.Workload{Tenant: tenant, Spec: spec}
}

// StartTemporary creates a job for one run of a validated workload, and starts it. The workload
// need not be stored. The job is deleted unless [Renew] is called within each cluster.JobLease.
func StartTemporary(tx store.Tx, site state.Site, tenant string, workload cluster.Workload, spec cluster.JobSpec) (cluster.Job, error) {
	if err := spec.Validate(); err != nil {
		return cluster.Job{}, err
	}
	if spec.Project != "" && state.ProjectSubnet(tx, tenant, spec.Project) == "" {
		return cluster.Job{}, fmt.Errorf("project %q: %w: it has no services; `ciao list services` shows the projects", spec.Project, cluster.ErrNotFound)
	}
	workload.Spec.Ports = nil // its other instances have them
	return startUnstored(tx, site, tenant, workload, spec, "run-", 1)
}

// StartOneOff creates the job of a one-off container, whose spec has OneOff, and starts it. The job
// has a lease only if a client attaches. Its project need not have services.
func StartOneOff(tx store.Tx, site state.Site, workload cluster.Workload, spec cluster.JobSpec) (cluster.Job, error) {
	const infix, idLength = "-run-", 8
	var problems cluster.Problems
	errors.As(spec.Validate(), &problems)
	oneOff := workload.Spec.OneOff
	problems.AddIf(workload.Spec.Kind != cluster.KindContainer, "recipe.kind", "must be container")
	problems.AddIf(oneOff.Attach && oneOff.Remove, "one_off.remove", "cannot be combined with attach; the client deletes the job")
	if err := cmp.Or(problems.Err(), checkRecipe(tx, workload.Tenant, spec, cluster.Recipe{Name: workload.Name, Spec: workload.Spec})); err != nil {
		return cluster.Job{}, err
	}
	var lease uint64
	if oneOff.Attach {
		lease = 1
	}
	workload.ID = ""
	prefix := workload.Name[:min(len(workload.Name), cluster.MaxOwnerName-len(infix)-idLength)] + infix
	return startUnstored(tx, site, workload.Tenant, workload, spec, prefix, lease)
}

// startUnstored creates and starts a job whose name is the prefix and the start of its id.
func startUnstored(tx store.Tx, site state.Site, tenant string, workload cluster.Workload, spec cluster.JobSpec,
	prefix string, lease uint64,
) (cluster.Job, error) {
	if _, err := state.SecretVersions(tx, tenant, workload.Spec.Secrets); err != nil {
		return cluster.Job{}, err
	}
	if err := state.CheckSecurityGroups(tx, tenant, workload.Spec.SecurityGroups); err != nil {
		return cluster.Job{}, err
	}
	if err := state.CheckJobGrants(tx, tenant, "", workload.Spec); err != nil {
		return cluster.Job{}, err
	}
	workload.Spec.Health = nil
	t, err := site.Template(tx, tenant, workload)
	if err != nil {
		return cluster.Job{}, err
	}
	id := uuid.NewString()
	j := cluster.Job{
		ID:      id,
		Name:    prefix + id[:8],
		Tenant:  tenant,
		Spec:    spec.WithDefaults(),
		Recipe:  cluster.Recipe{Workload: workload.ID, Name: workload.Name, Spec: workload.Spec, Image: t.Instance.Image},
		Lease:   lease,
		Created: time.Now().UTC(),
	}
	if err := state.Jobs.Add(tx, j); err != nil {
		return j, err
	}
	return start(tx, site, j)
}

// Renew extends the lease of a temporary job.
func Renew(tx store.Tx, j cluster.Job) (cluster.Job, error) {
	if j.Lease == 0 {
		return j, fmt.Errorf("job %q: %w: only a temporary job has a lease", j.Name, cluster.ErrConflict)
	}
	j.Lease++
	return j, state.Jobs.Put(tx, j)
}
