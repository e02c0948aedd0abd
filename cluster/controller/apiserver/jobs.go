package apiserver

import (
	"context"
	"fmt"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/apps/plan"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
)

type putJob struct {
	ForTenant
	Named
	Matching
	IfNoneMatch string `header:"If-None-Match" enum:"*" doc:"* refuses the request if the job exists"`
	Body        api.PutJob
}

func (s *Server) registerJobs(to audiences) {
	const tag = "jobs"
	cases := s.config.Controller
	serveReads(s, to, state.Jobs, s.jobOf)
	handle(s, to.tenants, operation("put-job", http.MethodPut, "/jobs/{ref}", "Create a job, or make it match", tag), s.putJob)
	handleEmpty(s, to.tenants, operation("delete-job", http.MethodDelete, "/jobs/{ref}", "Delete a job with its runs and their logs", tag),
		deleting(cases.DeleteJob))
	handleThing(s, to.tenants, action("start-job", "/jobs/{ref}/start", "Start a run of a job", tag), changing(cases.StartJob), s.jobOf)
	handleThing(s, to.tenants, action("stop-job", "/jobs/{ref}/stop", "Stop the run that is under way", tag), changing(cases.StopJob), s.jobOf)
	handleThing(s, to.oneTenant, operation("create-run", http.MethodPost, "/runs", "Run a command once, as a temporary job", tag), s.createRun, s.jobOf)
	handleThing(s, to.tenants, action("renew-job", "/jobs/{ref}/renew", "Renew the lease of a temporary job", tag), changing(cases.RenewJob), s.jobOf)
}

func (s *Server) putJob(ctx context.Context, in *putJob) (applied api.Applied, err error) {
	tenant, err := s.oneTenant(ctx, in.Tenant)
	if err != nil {
		return applied, err
	}
	wanted, err := jobRequestOf(tenant, in.Ref, in.Body)
	if err != nil {
		return applied, err
	}
	change, err := s.planner().PutJob(ctx, wanted, plan.Precondition{Match: in.match(), New: in.IfNoneMatch != ""})
	applied = appliedOf(change)
	applied.Notes = cron.Warnings("job "+in.Ref, "", in.Body.Schedule)
	return applied, err
}

func jobRequestOf(tenant, name string, request api.PutJob) (plan.Job, error) {
	wanted := job.Request{Tenant: tenant, Name: name, Spec: request.JobSpec, Workload: request.Workload, TakeOver: request.TakeOver}
	edit, err := editOf(request.Recipe)
	return plan.Job{Request: wanted, Edit: edit}, err
}

func (s *Server) createRun(ctx context.Context, in *creation[api.CreateRun]) (j cluster.Job, err error) {
	tenant, request := scopeOf(ctx), in.Body
	if request.Recipe != nil || request.OneOff != (cluster.OneOff{}) || request.Pull {
		return s.createOneOff(ctx, tenant, request)
	}
	if (request.Image == "") == (request.Workload == "") {
		return j, fmt.Errorf("%w: give either image or workload", cluster.ErrInvalid)
	}
	return s.planner().StartRun(ctx, runOf(tenant, request), request.Workload, request.Image)
}

func runOf(tenant string, request api.CreateRun) plan.Run {
	return plan.Run{
		Tenant:      tenant,
		Job:         cluster.JobSpec{Project: request.Project, Labels: request.Labels, Timeout: request.Timeout},
		Command:     request.Command,
		Secrets:     request.Secrets,
		Environment: request.Environment,
		MemoryMiB:   request.MemoryMiB,
	}
}

func (s *Server) jobOf(row cluster.Job) api.Job {
	j := api.Job{
		ID:        row.ID,
		Name:      row.Name,
		Tenant:    row.Tenant,
		Workload:  row.Recipe.Name,
		Kind:      row.Recipe.Spec.Kind,
		Image:     row.Recipe.Spec.Image,
		JobSpec:   row.Spec,
		Temporary: row.Lease > 0,
		State:     api.JobIdle,
		Next:      job.Next(row),
		Runs:      append([]cluster.Run{}, row.Runs...),
		Created:   row.Created,
		Attention: s.survey().Job(row),
	}
	if run, ok := row.LastRun(); ok {
		j.State, j.Reason = string(run.State), run.Reason
	}
	if row.Deleting {
		j.State = api.JobDeleting
	}
	return j
}

// redactJob hides the reasons of runs, which may quote their instances.
func redactJob(j api.Job) api.Job {
	j.Reason, j.Attention = hidden(j.Reason), redactConcern(j.Attention)
	j.Runs = each(j.Runs, func(run cluster.Run) cluster.Run {
		run.Reason = summarized(run.Reason, exitSummary(run.ExitCode))
		return run
	})
	return j
}
