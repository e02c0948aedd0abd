package project

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/edits"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// UpOptions say how up creates and updates services.
type UpOptions struct {
	Services []string // the Compose names that the user has named, if any
	// Supply concerns images, folders and secrets. Up sets DryRun, TakeOver, Pull and NoPull.
	Supply supply.Options
	Pull   string // always, missing or never; empty follows the files

	Recreate      bool // give the services new containers even if they have not changed
	Renew         bool // delete and create them, and discard their anonymous volumes
	NoRecreate    bool // only start and scale the services that exist
	RemoveOrphans bool // delete the services that have left the files
	Force         bool // allow changes that discard, hide or detach data
	TakeOver      bool // take resources from other projects and directories
	Isolate       bool // enforce the internal networks of a project that exists and is open
	DryRun        bool // run every check, and change nothing

	// RecreateDependencies is Recreate for the dependencies of Services.
	RecreateDependencies bool

	Edits   edits.Scope // of the mounted folders
	NoEdits bool        // a watch sends them
	Strict  bool        // fail if a route's port does not answer

	Scaled bool // [SetCount] has overridden a count of the files

	Abort   Abort
	Timeout time.Duration // of the wait; zero waits for as long as services make progress
	// Hint is as in [deploy.Options].
	Hint func(workload string, err error) error
	// Journal, if set, follows the run.
	Journal Journal
}

// Journal records a run of up, and keeps other runs from interleaving with it.
type Journal interface {
	// Begin comes after the last check and before the first change, and may refuse the plan.
	Begin(context.Context, *deploy.Plan) error
	// Applied comes after the last change, and before the wait.
	Applied(context.Context, *deploy.Plan)
	// Overtaken reports whether a later run has begun, whose uploads this one must not collect.
	Overtaken(context.Context) bool
}

// Outcome is the result of up, or of its dry run.
type Outcome struct {
	Plan     *deploy.Plan
	Services []ServiceOutcome // in start order; empty after a dry run, and with Abort
	ExitCode int              // with Abort
}

// ServiceOutcome is the result of up for one service.
type ServiceOutcome struct {
	Service string // in the Compose file
	Result  string // created, changed, recreated, started or unchanged
	Status  string
	Ports   []api.PublishedPort
	Routes  []cluster.Route
}

// Up makes the project match its files, which it edits, and waits until the services are up. It
// runs every check before its first change.
func (p *Project) Up(ctx context.Context, files *compose.Project, options UpOptions) (Outcome, error) {
	u := &upRun{UpOptions: options, project: files, client: p.Client, before: p}
	return u.runOrInterrupt(ctx)
}

func (u *upRun) runOrInterrupt(ctx context.Context) (Outcome, error) {
	switch outcome, err := u.run(ctx); {
	case !errors.Is(ctx.Err(), context.Canceled) || err == nil:
		return outcome, err
	case u.begun && u.Abort.Enabled():
		return outcome, err
	case u.begun:
		return outcome, failed(ctx.Err(), "interrupted; nothing is lost, and the same command continues from here")
	}
	return Outcome{}, failed(ctx.Err(), "interrupted; nothing was changed")
}

// SetCount overrides the number of instances of the service with a Compose name, and reports
// whether the files have it. As with Docker, a later up returns to the count in the files.
func SetCount(files *config.Files, name string, count int) bool {
	at := slices.IndexFunc(files.Services, func(s config.Service) bool { return s.Aliases[0] == name })
	if at >= 0 {
		files.Services[at].Count = &count
		shareVolumes(files, files.Services[at])
	}
	return at >= 0
}

// shareVolumes lets the instances of a scaled service share its named volumes.
func shareVolumes(files *config.Files, s config.Service) {
	at := slices.IndexFunc(files.Workloads, func(w config.Workload) bool { return w.Name == s.Workload })
	for n, v := range files.Workloads[at].Spec.Volumes {
		if v.Volume != "" && *s.Count > 1 {
			files.Workloads[at].Spec.Volumes[n].Shared = true
		}
	}
}

// upRun is one run of up.
type upRun struct {
	UpOptions
	project *compose.Project
	task    *task // only for run

	client    *client.Client
	before    *Project
	home      string // the directory that the project records
	orphans   []api.Service
	assumed   api.Assumed    // the uploads and secrets that have not been sent yet
	kept      map[string]int // the counts of the services that NoRecreate leaves as they are, by name
	recreated []api.Service  // that Renew deletes
	renewed   []string       // names of the services that lose their anonymous volumes, even if they are down
	rerooted  []string       // names of the services that Recreate updates
	pulled    []string       // names of the services whose images nodes pull again
	reruns    reruns
	shown     map[string]status // by a wait before the last change
	isolation isolation
	begun     bool // the cluster may have been changed
}

func (u *upRun) run(ctx context.Context) (none Outcome, err error) {
	movedTags := u.askForTags(ctx)
	if err := u.settle(ctx); err != nil {
		return none, err
	}
	if err := u.survey(); err != nil {
		return none, err
	}
	if err := u.checkReplacedCopies(); err != nil {
		return none, err
	}
	if err := u.chooseIsolation(ctx); err != nil {
		return none, err
	}
	u.dropUnmetDependencies()
	if err := u.before.checkReachable(ctx, u.needs); err != nil {
		return none, err
	}
	if u.NoRecreate {
		u.keepExisting()
	}
	u.Supply.DryRun, u.Supply.TakeOver, u.Supply.Pull = u.DryRun, u.TakeOver, u.Pull == "always"
	u.Supply.NoPull = u.Pull == "never"
	supplies, err := supply.Prepare(ctx, u.client, u.project, u.Supply)
	if err != nil {
		return none, &deploy.UnchangedError{Err: errors.Unwrap(err)} // with the same text
	}
	defer supplies.Close()
	u.assumed = supplies.Assumed
	u.applyPullPolicy(supplies)
	u.followTags(ctx, supplies, movedTags())
	if err := u.sizeVolumes(ctx); err != nil {
		return none, err
	}
	if err := u.checkTask(ctx); err != nil {
		return none, err
	}
	u.withdrawTask()
	u.deferNewKeys()
	if u.Abort.Enabled() {
		u.pauseOnFailure()
	}
	p, err := u.plan(ctx)
	if err != nil {
		return none, err
	}
	p.Supplied = suppliedResults(supplies)
	if err := u.planBystanders(ctx); err != nil {
		return none, err
	}
	if u.DryRun {
		u.describeRest()
		return Outcome{Plan: p}, u.sendEdits(ctx)
	}
	if err := u.pullRenewed(ctx, supplies); err != nil {
		return none, err
	}
	if u.Journal != nil {
		if err := u.Journal.Begin(ctx, p); err != nil {
			return none, &deploy.UnchangedError{Err: err}
		}
	}
	u.begun = true
	defer u.recordDirectory(ctx)
	if u.Abort.Enabled() {
		if err := u.rearm(ctx); err != nil {
			return none, err
		}
	}
	if p, err = u.change(ctx, p, supplies); err != nil {
		return none, err
	}
	if u.task == nil { // a one-off container may be the first to fill a volume
		defer u.before.RecordTracked(ctx, u.project, u.Edits)
	}
	return u.finish(ctx, p, supplies)
}

// finish waits for the services, and deletes the resources that they no longer use.
func (u *upRun) finish(ctx context.Context, p *deploy.Plan, supplies *supply.Supply) (Outcome, error) {
	w := newWatch(u.before)
	maps.Copy(w.shown, u.shown)
	if u.task != nil {
		w.required = u.task.entry.DependsOn
	}
	for _, step := range p.ServiceSteps() {
		w.expect(step.Name, step.Revision, step.Effect)
	}
	if err := u.restartFollowers(ctx, p, w); err != nil {
		return Outcome{}, err
	}
	if err := u.scaleKept(ctx, w); err != nil {
		return Outcome{}, err
	}
	w.expectReruns(u.reruns)
	if u.Journal != nil {
		u.Journal.Applied(ctx, p)
	}
	if u.Abort.Enabled() {
		if err := p.ReportRoutes(ctx, deploy.RouteWait{}); err != nil {
			return Outcome{}, err
		}
		code, err := u.attend(ctx, w)
		return Outcome{Plan: p, ExitCode: code}, err
	}
	now, err := w.wait(ctx, u.Timeout)
	if err == nil {
		err = u.checkImages(now)
	}
	if err != nil {
		return Outcome{}, err
	}
	u.reportData(now)
	if len(u.before.filledFolders(u.project)) > 0 {
		u.before.Observer.Send(FolderCopied{u.project.Directory})
	}
	if u.Journal == nil || !u.Journal.Overtaken(ctx) {
		if err := cmp.Or(u.collectOrphans(ctx), supplies.Collect(ctx), u.collectGroups(ctx)); err != nil {
			u.before.warn("cannot delete some unused resources: %v", err)
		}
	}
	return Outcome{Plan: p, Services: u.summarize(p, now, w)}, u.reportRoutes(ctx, now)
}

// newPlan checks the files against the cluster. earlier is as in [deploy.Options].
func (u *upRun) newPlan(ctx context.Context, earlier *deploy.Plan) (*deploy.Plan, error) {
	options := u.planOptions()
	options.Earlier = earlier
	return deploy.NewPlan(ctx, u.client, u.project.Files, options)
}

func (u *upRun) planOptions() deploy.Options {
	return deploy.Options{
		Pins:      u.pins(),
		Prune:     u.RemoveOrphans && len(u.orphans) > 0,
		PruneOnly: namesOf(u.orphans, serviceName),
		Unlisted:  u.project.Inactive,
		Force:     u.Force,
		Pulled:    u.pulled,
		Recreate:  namesOf(u.recreated, serviceName),
		NewRoot:   u.rerooted,
		Renew:     u.renewed,
		TakeOver:  u.TakeOver,
		Assumed:   u.assumed,
		Observer:  u.before.Observer,
		Hint:      u.Hint,
		Explain:   u.explain,
	}
}

// pins returns the images that a rollback returns to.
func (u *upRun) pins() map[string]cluster.ImagePin {
	if u.Supply.Rollback == nil {
		return nil
	}
	return u.Supply.Rollback.Pins
}

// recordTimeout bounds recordDirectory, which also runs after an interruption.
const recordTimeout = 5 * time.Second

// recordDirectory records the project's directory in the volumes that exist by now.
func (u *upRun) recordDirectory(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	if err := u.before.recordDirectory(ctx, u.home, u.project); err != nil {
		u.before.warn("%v", err)
	}
}

// change uploads images and secrets, and applies the plan. If that rotates a secret or deletes a
// service, it plans again first. It returns the plan that it applied.
func (u *upRun) change(ctx context.Context, p *deploy.Plan, supplies *supply.Supply) (*deploy.Plan, error) {
	if err := u.releaseExternals(ctx); err != nil {
		return nil, err
	}
	if err := u.sendEdits(ctx); err != nil {
		return nil, err
	}
	if err := supplies.Send(ctx); err != nil {
		return nil, err
	}
	rotated, err := u.before.awaitRotation(ctx, supplies.Changes)
	if err != nil {
		return nil, err
	}
	if err := u.deleteRecreated(ctx); err != nil {
		return nil, err
	}
	if rotated || len(u.renewed) > 0 {
		checked := p.ServiceSteps()
		u.assumed = api.Assumed{}
		if p, err = u.newPlan(ctx, p); err != nil {
			if refused, ok := errors.AsType[*deploy.UnchangedError](err); ok {
				err = refused.Err
			}
			return nil, err
		}
		sameService := func(a, b api.PlanStep) bool { return a.ETag == b.ETag }
		if machine.IsUpload(u.project.Machine) && !slices.EqualFunc(checked, p.ServiceSteps(), sameService) { // its user has confirmed the first plan
			return nil, conflict("a service was changed while the secrets were stored; review the plan again")
		}
		p.Supplied = suppliedResults(supplies)
	}
	if u.reruns, err = u.before.rerun(ctx, u.rerunnable(), effects(p)); err != nil {
		return nil, err
	}
	if err := u.awaitRerunsBeforeScaling(ctx); err != nil {
		return nil, err
	}
	if err := p.Apply(ctx); err != nil {
		return nil, err
	}
	u.rememberSources(ctx)
	if err := u.regroupBystanders(ctx); err != nil {
		return nil, err
	}
	if err := supplies.Record(ctx); err != nil {
		u.before.warn("%v", err)
	}
	return p, u.before.unmark(ctx, where(u.pulled, func(name string) bool { return u.entryOf(name) >= 0 }))
}

// deleteRecreated deletes the renewed services, and then their anonymous volumes.
func (u *upRun) deleteRecreated(ctx context.Context) error {
	if err := u.before.delete(ctx, u.recreated); err != nil || len(u.renewed) == 0 {
		return err
	}
	_, err := u.before.deleteOwn(ctx, func(v api.Volume) bool { return u.before.anonymousIn(u.recreated, v) || u.renews(v) })
	return err
}

func (u *upRun) collectOrphans(ctx context.Context) error {
	if !u.RemoveOrphans {
		return nil
	}
	if err := u.before.delete(ctx, u.orphans); err != nil { // only waits
		return err
	}
	return deleteUnused(ctx, namesOf(u.orphans, func(s api.Service) string { return s.Workload }), u.client.DeleteWorkload)
}
