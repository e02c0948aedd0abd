package web

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var jobPages = pagesOf(nouns.Jobs, nounPages{
	word:     "job",
	about:    "A job runs a workload to its end, on request or on a schedule, and keeps the logs of its last runs.",
	example:  []string{"create", "job", "report", "--workload", "report", "--schedule", "@daily"},
	create:   "Create job",
	creation: "put-job",
	columns:  "name, state, workload, schedule, next",
	watch:    []string{api.ChangeInstance},
	template: "job.html",
}, itemHooks[api.Job]{
	buttons: func(r *request, j api.Job) []button {
		switch {
		case j.State == string(cluster.RunRunning):
			return []button{{Label: "Stop", Path: r.Path("jobs", j.ID, "stop"), Post: true, operation: "stop-job"}}
		case j.State == api.JobDeleting || j.Temporary:
			return nil
		}
		return []button{{Label: "Run", Path: r.Path("jobs", j.ID, "start"), Post: true, Class: "primary", operation: "start-job"}}
	},
	loss: func(api.Job) string {
		return "A run that is under way is stopped, and the logs of all runs are deleted. Named volumes are kept."
	},
	members: func(j api.Job) client.InstanceFilter { return client.InstanceFilter{Job: j.ID} },
	more:    runsOf,
})

func (s *Site) jobRoutes() {
	jobPages.register(s)
	s.form("/new/job", newJobForm, createJob)
	s.action("/t/{tenant}/jobs/{ref}/start", changeJob((*client.Client).StartJob, "has started a run"), jobPages.detail)
	s.action("/t/{tenant}/jobs/{ref}/stop", changeJob((*client.Client).StopJob, "stops its run"), jobPages.detail)
}

// runRow is a run with the instances that it still has.
type runRow struct {
	cluster.Run
	Took      string
	Instances []api.Instance
}

// runsOf returns a job's runs, newest first.
func runsOf(r *request, j api.Job) (any, error) {
	instances, err := r.Client.Instances(r.Context(), client.InstanceFilter{Job: j.ID})
	sorting.Sort(instances, nouns.ByName(func(i api.Instance) string { return i.Name }))
	var rows []runRow
	for _, run := range slices.Backward(j.Runs) {
		row := runRow{Run: run, Instances: slices.DeleteFunc(slices.Clone(instances), func(i api.Instance) bool { return i.Run != run.Number })}
		if !run.Finished.IsZero() {
			row.Took = nouns.Took(run).String()
		}
		rows = append(rows, row)
	}
	return rows, err
}

func changeJob(change func(*client.Client, context.Context, string) (api.Job, error), what string) func(*request) (outcome, error) {
	return func(r *request) (outcome, error) {
		job, err := change(r.Client, r.Context(), r.PathValue("ref"))
		return jobPages.done(r, job, what), err
	}
}

func newJobForm(r *request) (page, error) {
	workloads, err := r.Client.Workloads(r.Context())
	if err != nil {
		return page{}, err
	}
	sorting.SortStable(workloads, nouns.ByName(nouns.Workloads.Name))
	options, first := workloadPages.untyped.options(nouns.Items(workloads)), "WORKLOAD"
	if len(options) > 0 {
		first = options[0].Ref
	}
	words := append([]string{"create", "job", argument(r.text("name"), "my-job")}, flags(
		"--workload", cmp.Or(r.text("workload"), first), "--schedule", r.text("schedule"), "--time-zone", r.text("time_zone"),
		"--count", r.text("count"), "--parallel", r.text("parallel"), "--retries", r.text("retries"),
		"--timeout", r.text("timeout"), "--keep", r.text("keep"), "--project", r.text("project"))...)
	return jobPages.newForm(r, "Create a job", r.command(words...), options)
}

func createJob(r *request) (outcome, error) {
	var problems cluster.Problems
	whole := func(field string, least int) int {
		n, err := strconv.Atoi(r.text(field))
		problems.AddIf(r.text(field) != "" && (err != nil || n < least), field, "must be a whole number from %d", least)
		return n
	}
	spec := cluster.JobSpec{
		Project:  r.text("project"),
		Schedule: r.text("schedule"),
		TimeZone: r.text("time_zone"),
		Count:    whole("count", 1),
		Parallel: whole("parallel", 1),
		Retries:  whole("retries", 0),
		Keep:     whole("keep", 1),
	}
	if text := r.text("timeout"); text != "" {
		err := spec.Timeout.UnmarshalText([]byte(text))
		problems.AddIf(err != nil, "timeout", "%v", err)
	}
	problems.AddOwnerName("name", r.text("name"))
	if err := problems.Err(); err != nil {
		return outcome{}, err
	}
	job, err := r.Client.CreateJob(r.Context(), r.text("name"), api.PutJob{Workload: r.text("workload"), JobSpec: spec})
	return jobPages.done(r, job, "was created", cron.Warnings("the job", job.ID, job.Schedule)...), err
}
