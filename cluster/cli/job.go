package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var jobs = declare(nouns.Jobs, noun{
	example:     "report",
	listUsage:   "List jobs, with the state of their last runs",
	removeUsage: "Delete jobs with their runs and logs; named volumes stay",
})

// jobFlags are the flags of create job and update job.
type jobFlags struct {
	request api.PutJob
	timeout time.Duration
	labels  []string
}

func (f *jobFlags) flags() []cli.Flag {
	r := &f.request
	return []cli.Flag{
		&cli.StringFlag{Name: "workload", Destination: &r.Workload, Usage: "the `WORKLOAD` that it runs"},
		&cli.StringFlag{Name: "schedule", Destination: &r.Schedule, Usage: "run at these `TIMES`: five cron fields, or @daily, @hourly, …"},
		&cli.StringFlag{Name: "time-zone", Destination: &r.TimeZone, Usage: "`ZONE` of the schedule, such as Europe/Dublin; UTC by default"},
		&cli.IntFlag{Name: "count", Destination: &r.Count, Usage: "`NUMBER` of instances in a run; 1 by default"},
		&cli.IntFlag{Name: "parallel", Destination: &r.Parallel, Usage: "run this `NUMBER` of them at a time; 1 by default"},
		&cli.IntFlag{Name: "retries", Destination: &r.Retries, Usage: "restart a failed instance up to this `NUMBER` of times"},
		&cli.DurationFlag{Name: "timeout", Destination: &f.timeout, Usage: "stop and fail a run after this `TIME`"},
		&cli.IntFlag{Name: "keep", Destination: &r.Keep, Usage: "keep this `NUMBER` of finished runs and their logs; 3 by default"},
		&cli.StringFlag{Name: "project", Destination: &r.Project, Usage: "run in the subnet of this `PROJECT`'s services"},
		terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "give its instances the label `KEY=VALUE`; may be repeated"}, &f.labels),
	}
}

// applyTo sets the fields whose flags were given.
func (f *jobFlags) applyTo(run *cli.Context, to *api.PutJob) (err error) {
	from := f.request
	for name, fields := range map[string][2]*string{
		"workload": {&to.Workload, &from.Workload}, "schedule": {&to.Schedule, &from.Schedule},
		"time-zone": {&to.TimeZone, &from.TimeZone}, "project": {&to.Project, &from.Project},
	} {
		if run.IsSet(name) {
			*fields[0] = *fields[1]
		}
	}
	for name, field := range map[string]*int{"count": &to.Count, "parallel": &to.Parallel, "retries": &to.Retries, "keep": &to.Keep} {
		if !run.IsSet(name) {
			continue
		}
		if *field = run.Int(name); *field == 0 && name != "retries" { // the API takes 0 for the default
			return terminal.Usage("--%s must be at least 1", name)
		}
	}
	if run.IsSet("timeout") {
		to.Timeout = cluster.Duration(f.timeout)
	}
	if to.Schedule == "" && !run.IsSet("time-zone") {
		to.TimeZone = ""
	}
	if len(f.labels) > 0 {
		to.Labels, err = parseLabels(f.labels)
	}
	if to.Workload == "" {
		return terminal.Usage("--workload is missing; `ciao list workloads` shows the choices")
	}
	return err
}

func (s *session) createJob() *cli.Command {
	var f jobFlags
	return s.output.For(&cli.Command{
		Name: "job", Aliases: []string{"jobs"}, ArgsUsage: "NAME", Usage: "Create a job, which runs a workload to its end",
		UsageText: `  ciao create job migrate --workload migrate --retries 2
  ciao create job report --workload report --schedule '30 2 * * *' --time-zone Europe/Dublin`,
		Flags: f.flags(),
		Action: func(run *cli.Context) error {
			var request api.PutJob
			if err := f.applyTo(run, &request); err != nil {
				return err
			}
			return shown(s, user, detailsOf(nouns.Jobs), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (api.Job, error) {
				job, err := c.CreateJob(ctx, args[0], request)
				display.Warn(streams.Err, cron.Warnings("job "+job.Name, job.ID, job.Schedule)...)
				return job, workloads.hint(ctx, c, request.Workload, err)
			})(run)
		},
	})
}

func (s *session) updateJob() *cli.Command {
	var f jobFlags
	return s.output.For(&cli.Command{
		Name: "job", Aliases: []string{"jobs"}, ArgsUsage: "JOB", Usage: "Change a job, and let it use its workload and image as they are now",
		UsageText: `  ciao update job report --schedule @weekly
  ciao update job report --schedule ''     # run only on request`,
		Flags:        append(f.flags(), &cli.BoolFlag{Name: "take-over", Usage: "use its workload even if another project has replaced that"}),
		BashComplete: s.complete(jobs),
		Action: func(run *cli.Context) error {
			return shown(s, user, detailsOf(nouns.Jobs), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (api.Job, error) {
				guarded := c.Guarded()
				job, err := guarded.Job(ctx, args[0])
				if err != nil {
					return job, jobs.hint(ctx, c, args[0], err)
				}
				request := api.PutJob{Workload: cmp.Or(job.Workload, job.Name), JobSpec: job.JobSpec, TakeOver: run.Bool("take-over")}
				if err := f.applyTo(run, &request); err != nil {
					return job, err
				}
				if _, err := guarded.PutJob(ctx, args[0], request); err != nil {
					return job, workloads.hint(ctx, c, request.Workload, err)
				}
				display.Warn(streams.Err, cron.Warnings("job "+job.Name, job.ID, request.Schedule)...)
				return c.Job(ctx, job.ID)
			})(run)
		},
	})
}

// showJob adds a table of runs to the details of each job.
func (s *session) showJob() *cli.Command {
	return s.output.For(jobs.withNames(s, "show", "Show details of jobs, and their runs", s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		all, problem := found(ctx, c, jobs, args, nouns.Jobs.Get)
		if len(all) > 0 && (s.output.Template != "" || s.output.Format != "table") {
			return also(terminal.ShowAll(streams.Out, s.output, all, detailsOf(nouns.Jobs)), problem)
		}
		for n, job := range all {
			if n > 0 {
				fmt.Fprintln(streams.Out)
			}
			if err := s.writeJob(streams.Out, job); err != nil {
				return err
			}
		}
		return problem
	})))
}

func (s *session) writeJob(out io.Writer, job api.Job) error {
	if err := terminal.Show(out, s.output, job, detailsOf(nouns.Jobs)); err != nil || len(job.Runs) == 0 {
		return err
	}
	fmt.Fprintln(out)
	return terminal.List(out, s.output, job.Runs, nouns.RunColumns)
}

func (s *session) startJob() *cli.Command {
	return s.changeJob("start", "Start a run of a job now", "wait until the run has finished, and exit with its exit code", (*client.Client).StartJob,
		func(job api.Job, run cluster.Run) error {
			return exit.RunError(fmt.Sprintf("run %d of job %s", run.Number, job.Name), run)
		})
}

func (s *session) stopJob() *cli.Command {
	return s.changeJob("stop", "Stop the run that is under way; the schedule goes on", "wait until the run has stopped", (*client.Client).StopJob,
		func(api.Job, cluster.Run) error { return nil })
}

// changeJob makes a command that changes a job's run, and can wait for its result.
func (s *session) changeJob(verb, usage, waitUsage string, change fetch[api.Job], result func(api.Job, cluster.Run) error) *cli.Command {
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "job", Aliases: []string{"jobs"}, ArgsUsage: "JOB", Usage: usage, UsageText: "  ciao " + verb + " job report --wait",
		BashComplete: s.complete(jobs),
		Flags:        []cli.Flag{&cli.BoolFlag{Name: "wait", Destination: &wait.wait, Usage: waitUsage}, wait.limit(24*time.Hour, "longest `TIME` to wait")},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			job, err := change(c, ctx, args[0])
			var failure error
			job, err = settled(ctx, wait, job, jobs.hint(ctx, c, args[0], err), func(ctx context.Context) (api.Job, error) {
				job, run, err := c.WaitRun(ctx, job)
				failure = result(job, run)
				return job, err
			})
			if err != nil {
				return err
			}
			return cmp.Or(terminal.List(streams.Out, s.output, []api.Job{job}, columnsOf(nouns.Jobs)), failure)
		}),
	})
}
