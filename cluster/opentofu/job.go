package main

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

type job struct {
	Name     string             `json:"name" null:"refused" tf:"fixed" doc:"also the name of its workload"`
	Workload api.CreateWorkload `json:"workload" omit:"name visibility" doc:"what its instances run"`
	cluster.JobSpec
	Owned
}

func (j job) request() api.PutJob {
	j.Workload.Name = j.Name
	return api.PutJob{Workload: j.Name, Recipe: &j.Workload, JobSpec: j.JobSpec}
}

var jobs = kind[job]{
	noun: "job",
	doc:  "Runs a workload to its end, on a schedule or on request. Creating it starts no run.",
	read: func(x *call, _ *job) (job, error) {
		j, err := x.Job(x.ctx, x.ref)
		if err != nil {
			return job{}, err
		}
		w, err := x.ForTenant(j.Tenant).Workload(x.ctx, j.Workload)
		if err != nil {
			return job{}, err
		}
		recipe, err := recipeOf(w)
		return job{j.Name, recipe, j.JobSpec, owned(j.ID, j.Tenant)}, err
	},
	normalize: func(j *job) {
		j.JobSpec = j.WithDefaults()
		normalizeWorkload(&j.Workload)
	},
	check: func(x *call, _ *job, want job) error {
		return errorOf(x.try(api.PlanRequest{Jobs: []api.PlannedJob{{Name: want.Name, PutJob: want.request()}}, TakeOver: true}))
	},
	create: func(x *call, want job) error {
		if err := x.claimWorkload(*want.request().Recipe); err != nil {
			return err
		}
		j, err := x.CreateJob(x.ctx, want.Name, want.request())
		x.ref = j.ID
		return err
	},
	update: func(x *call, old, want job) error {
		j, err := x.Job(x.ctx, old.Name) // by name, which leaves the ETag of its id alone
		if err == nil && j.Workload != j.Name {
			err = x.claimWorkload(*want.request().Recipe)
		}
		if err != nil {
			return err
		}
		return errorOf(x.PutJob(x.ctx, x.ref, want.request()))
	},
	overwrites: true,
	remove: func(x *call, _ job) error {
		j, err := x.Job(x.ctx, x.ref)
		if err == nil {
			err = x.DeleteJob(x.ctx, x.ref)
		}
		if err == nil {
			err = awaitGone(x, x.Job)
		}
		if err != nil {
			return err
		}
		return x.releaseWorkload(j.Name, j.Workload)
	},
}
