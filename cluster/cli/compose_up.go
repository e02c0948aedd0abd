package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/compose/supply"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// upOptions are the flags of up. Of applyOptions, prune is --remove-orphans.
type upOptions struct {
	applyOptions
	supply          supply.Options
	recreate, renew bool
	scale           []string
	pull            string
}

func (m *composer) up() *cli.Command {
	var o upOptions
	return &cli.Command{
		Name: "up", ArgsUsage: "[SERVICE…]", Usage: "Create or update the project's services, and wait for them",
		UsageText: "  ciao compose up\n  ciao compose -f compose.yaml -f production.yaml up --build web",
		Flags: append(ignoredFlags("detach d", "wait", "no-color", "quiet-pull", "yes y"),
			&cli.BoolFlag{Name: "build", Destination: &o.supply.Build, Usage: "build images even if they have been uploaded"},
			&cli.BoolFlag{Name: "no-build", Destination: &o.supply.NoBuild, Usage: "never build an image"},
			&cli.StringFlag{Name: "pull", Destination: &o.pull, Usage: "when to pull images: `POLICY` is always, missing or never"},
			&cli.BoolFlag{Name: "no-deps", Destination: &m.flags.NoDeps, Usage: "leave the dependencies of the named services alone"},
			&cli.BoolFlag{Name: "send-images", Destination: &o.supply.SendImages, Usage: "pull images with your own Docker, and upload them"},
			&cli.BoolFlag{Name: "force-recreate", Destination: &o.recreate, Usage: "recreate services even if they have not changed"},
			&cli.BoolFlag{Name: "renew-anon-volumes", Aliases: []string{"V"}, Destination: &o.renew, Usage: "recreate services, and discard their anonymous volumes"},
			&cli.BoolFlag{Name: "remove-orphans", Destination: &o.prune, Usage: "delete services that are no longer in the files"},
			terminal.Repeated(&cli.StringFlag{Name: "scale", Usage: "`SERVICE=COUNT` of instances; may be repeated"}, &o.scale),
			&cli.BoolFlag{Name: "dry-run", Destination: &o.dry, Usage: "run all checks and list what would change"},
			&cli.BoolFlag{Name: "force", Destination: &o.force, Usage: "allow an update to discard, hide or detach data"},
			&cli.BoolFlag{Name: "take-over", Destination: &o.takeOver, Usage: "take over resources of another project or directory"},
			waitTimeoutFlag(&o.wait.timeout), m.output.FormatFlag()),
		Before:       func(*cli.Context) error { return m.output.Check() },
		BashComplete: m.completeFromFiles,
		Action: func(run *cli.Context) error {
			if o.supply.Build && o.supply.NoBuild {
				return terminal.Usage("use either --build or --no-build")
			}
			if !slices.Contains([]string{"", "policy", "always", "missing", "never"}, o.pull) {
				return terminal.Usage("--pull %q: write always, missing or never", o.pull)
			}
			return m.runUp(run, run.Args().Slice(), o)
		},
	}
}

func waitTimeoutFlag(into *time.Duration) cli.Flag {
	return secondsFlag(into, "longest `TIME` to wait, such as 90 or 5m", "wait-timeout")
}

// secondsFlag accepts a number of seconds, as Docker does, or a duration.
func secondsFlag(into *time.Duration, usage, name string, aliases ...string) *cli.StringFlag {
	return &cli.StringFlag{Name: name, Aliases: aliases, Usage: usage, Action: func(_ *cli.Context, text string) (err error) {
		if *into, err = time.ParseDuration(text); err != nil {
			*into, err = time.ParseDuration(text + "s")
		}
		if err != nil || *into < 0 {
			return terminal.Usage("--%s %q: write seconds, or a time such as 5m", name, text)
		}
		return nil
	}}
}

// runUp translates the files before it connects, so that their errors need no cluster.
func (m *composer) runUp(run *cli.Context, chosen []string, o upOptions) error {
	files, err := m.load(run, chosen)
	if err != nil {
		return err
	}
	if err := setCounts(files.Files, o.scale); err != nil {
		return err
	}
	return m.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) (err error) {
		u := &upRun{upOptions: o, project: files, chosen: chosen, log: streams.Err}
		if u.before, err = m.find(ctx, c, files.Identity, streams.Err); err != nil {
			return err
		}
		u.client = u.before.Client
		switch err = u.run(ctx, m.output, streams.Out); {
		case !errors.Is(ctx.Err(), context.Canceled) || err == nil:
			return err
		case u.begun:
			return reworded{ctx.Err(), "interrupted; nothing is lost, and the same command continues from here"}
		}
		return reworded{ctx.Err(), "interrupted; nothing was changed"}
	})(run)
}

// setCounts applies --scale. As with Docker, a later up returns to the count in the files.
func setCounts(files *config.Files, scale []string) error {
	for _, text := range scale {
		name, number, _ := strings.Cut(text, "=")
		count, err := strconv.Atoi(number)
		at := slices.IndexFunc(files.Services, func(s config.Service) bool { return s.Aliases[0] == name })
		switch {
		case err != nil || count < 0 || count > cluster.MaxServiceCount:
			return terminal.Usage("--scale %q: write SERVICE=COUNT, with a count from 0 to %d", text, cluster.MaxServiceCount)
		case at < 0:
			return terminal.Usage("--scale %q: this command starts no service %s", text, name)
		}
		files.Services[at].Count = &count
		shareVolumes(files, files.Services[at])
	}
	return nil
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
	upOptions
	project *compose.Project
	chosen  []string // Compose names on the command line
	log     io.Writer

	client    *client.Client
	before    *project.Project
	home      string // the directory that the project records
	orphans   []api.Service
	recreated []api.Service
	pulled    []string // names of the services whose images nodes pull again
	begun     bool     // the cluster may have been changed
}

func (u *upRun) run(ctx context.Context, output terminal.Output, out io.Writer) (err error) {
	if err := u.survey(); err != nil {
		return err
	}
	u.dropUnmetDependencies()
	if err := u.checkVolumes(ctx); err != nil {
		return err
	}
	u.supply.DryRun, u.supply.TakeOver, u.supply.Progress = u.dry, u.takeOver, u.log
	u.supply.Meter, u.supply.Pull = newProgress(u.log), u.pull == "always"
	supplies, err := supply.Prepare(ctx, u.client, u.project, u.supply)
	if err != nil {
		return err
	}
	defer supplies.Close()
	u.assumed = supplies.Assumed
	if err := u.applyPullPolicy(supplies); err != nil {
		return err
	}
	p, err := u.plan(ctx)
	if err != nil {
		return err
	}
	p.Supplied = suppliedResults(supplies)
	if u.dry {
		u.describeRest()
		return printPlan(out, p, output, true)
	}
	u.begun = true
	defer u.recordDirectory(ctx)
	if p, err = u.change(ctx, p, supplies); err != nil {
		return err
	}
	w := project.NewWatch(u.before)
	for _, step := range p.ServiceSteps() {
		w.Expect(step.Name, step.Revision, step.Effect == cluster.EffectReplace)
	}
	now, err := w.Wait(ctx, u.wait.timeout)
	if err != nil {
		return err
	}
	if err := cmp.Or(u.collectOrphans(ctx), supplies.Collect(ctx)); err != nil {
		fmt.Fprintln(u.log, "warning: cannot delete some unused resources:", terminal.Printable(err.Error()))
	}
	if output.Format != "table" {
		return printPlan(out, p, output, false)
	}
	return u.summarize(out, p, now, w)
}

// recordTimeout bounds recordDirectory, which also runs after an interruption.
const recordTimeout = 5 * time.Second

// recordDirectory records the project's directory in the volumes that exist by now.
func (u *upRun) recordDirectory(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	if err := u.before.RecordDirectory(ctx, u.home, u.project); err != nil {
		fmt.Fprintln(u.log, "warning:", terminal.Printable(err.Error()))
	}
}

// change uploads images and secrets, and applies the plan. If that rotates a secret or deletes a
// service, it plans again first. It returns the plan that it applied.
func (u *upRun) change(ctx context.Context, p *deploy.Plan, supplies *supply.Supply) (*deploy.Plan, error) {
	if err := u.releaseExternals(ctx); err != nil {
		return nil, err
	}
	if err := supplies.Send(ctx); err != nil {
		return nil, err
	}
	rotated, err := u.awaitRotation(ctx, supplies.Changes)
	if err != nil {
		return nil, err
	}
	if err := u.deleteRecreated(ctx); err != nil {
		return nil, err
	}
	if rotated || len(u.recreated) > 0 {
		u.assumed = api.Assumed{}
		if p, err = checkedPlan(ctx, u.client, u.project.Files, u.applyOptions, u.log); err != nil {
			if refused, ok := errors.AsType[*deploy.UnchangedError](err); ok {
				err = refused.Err
			}
			return nil, err
		}
		p.Supplied = suppliedResults(supplies)
	}
	if err := p.Apply(ctx); err != nil {
		return nil, err
	}
	return p, u.pullAgain(ctx, p)
}

func suppliedResults(supplies *supply.Supply) (results []deploy.Result) {
	for _, change := range supplies.Changes {
		results = append(results, deploy.Result{Kind: change.Kind, Name: change.Name, Result: string(change.Result)})
	}
	return results
}

// rotationTimeout bounds the wait for the revisions that a new value of a secret causes.
const rotationTimeout = 5 * time.Second

// awaitRotation waits until the services that read a rotated secret have started to update. Until
// then they would appear ready.
func (u *upRun) awaitRotation(ctx context.Context, changes []supply.Change) (rotated bool, err error) {
	readers := where(u.before.Services, func(s api.Service) bool {
		return slices.ContainsFunc(changes, func(c supply.Change) bool {
			return c.Kind == "secret" && c.Result == api.PutChanged && slices.Contains(u.before.Workloads[s.Workload].Secrets, c.Name)
		})
	})
	limited, cancel := context.WithTimeout(ctx, rotationTimeout)
	defer cancel()
	for _, s := range readers {
		_ = u.client.OnChange(limited, []string{"service"}, func() (bool, error) { // a rollback gets no revision
			now, err := u.client.Service(limited, s.ID)
			return now.Revision != s.Revision, err
		})
	}
	return len(readers) > 0, ctx.Err()
}

// deleteRecreated deletes the services that are recreated, so that the controller stops them and
// starts their successors in dependency order. With -V their anonymous volumes go, too.
func (u *upRun) deleteRecreated(ctx context.Context) error {
	if err := u.before.Delete(ctx, u.recreated); err != nil || !u.renew || len(u.recreated) == 0 {
		return err
	}
	all, err := u.client.Volumes(ctx)
	if err != nil {
		return err
	}
	_, err = u.before.DeleteVolumes(ctx, where(all, func(v api.Volume) bool {
		return v.Project == u.before.Name && slices.ContainsFunc(u.recreated, func(s api.Service) bool {
			return project.IsAnonymous(v, s, u.before.Workloads[s.Workload])
		})
	}))
	return err
}

func (u *upRun) collectOrphans(ctx context.Context) error {
	if !u.prune {
		return nil
	}
	if err := u.before.Delete(ctx, u.orphans); err != nil { // only waits
		return err
	}
	return project.DeleteUnused(ctx, namesOf(u.orphans, func(s api.Service) string { return s.Workload }), u.client.DeleteWorkload)
}

// describeRest prints the actions that a dry run's plan omits.
func (u *upRun) describeRest() {
	if len(u.recreated) > 0 {
		notes(u.log)("would recreate " + composeNames(u.recreated))
	}
	if len(u.pulled) > 0 {
		notes(u.log)("would pull the images of " + strings.Join(u.pulled, ", ") + " again, and replace their instances")
	}
	idle := where(u.before.Services, func(s api.Service) bool { return u.starts(s) && len(u.before.Idle(s)) > 0 })
	if len(idle) > 0 {
		notes(u.log)("would start " + composeNames(idle) + " again")
	}
}

// summarize prints each service's result, status and published ports.
func (u *upRun) summarize(out io.Writer, p *deploy.Plan, now *project.Project, w *project.Watch) error {
	results := map[string]string{}
	for _, step := range p.ServiceSteps() {
		was, existed := u.before.Service(step.Name)
		is, _ := now.Service(step.Name)
		switch {
		case existed && was.ID != is.ID:
			results[is.Name] = "recreated"
		case existed && was.Ready+was.Ended < was.Count && step.Effect != cluster.EffectReplace:
			results[is.Name] = "started"
		case existed && was.Revision != is.Revision:
			results[is.Name] = string(api.PutChanged)
		default:
			results[is.Name] = string(step.Result)
		}
	}
	return terminal.List(out, terminal.Output{Format: "table"}, where(now.Services, u.starts), terminal.Columns("service, result, status, ports", map[string]func(api.Service) string{
		"service": composeName,
		"result":  func(s api.Service) string { return results[s.Name] },
		"status":  func(s api.Service) string { return w.Status(s.Name) },
		"ports":   func(s api.Service) string { return nouns.PublishedPorts(now.Ports(s)) },
	}))
}
