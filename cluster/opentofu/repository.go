package main

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
)

type repository struct {
	Name        string             `json:"name" null:"refused" tf:"fixed"`
	Address     string             `json:"address" tf:"fixed" doc:"s3:https://HOST/BUCKET[/PATH]; operators may also name a directory that all nodes mount"`
	Password    *string            `json:"password_wo,omitempty" tf:"write-only sensitive" doc:"opens the repository; required for a new one; keep a copy outside the cluster"`
	Credentials *api.S3Credentials `json:"credentials_wo,omitempty" tf:"write-only sensitive" doc:"required for a new repository in S3"`
	CA          *string            `json:"ca,omitempty" tf:"write-only" doc:"PEM certificates to trust beside the system's"`
	Schedule    string             `json:"schedule,omitempty" doc:"as for jobs; without one, it backs up only on request"`
	TimeZone    string             `json:"time_zone,omitempty" doc:"of the schedule, and of the periods of keep; UTC by default"`
	Keep        cluster.Retention  `json:"keep,omitzero" doc:"how many backups it keeps; all by default"`
	TakeOver    bool               `json:"take_over,omitempty" tf:"local" doc:"write to a repository that existed before, and apply keep to its backups"`
	Owned
	ReadOnly bool `json:"read_only" tf:"output" doc:"it existed before, and is not taken over"`
}

func (r repository) request() api.CreateRepository {
	return api.CreateRepository{Name: r.Name, Address: r.Address, RepositorySettings: api.RepositorySettings{
		Password: r.Password, Credentials: r.Credentials, CA: r.CA, Schedule: &r.Schedule, TimeZone: &r.TimeZone, Keep: &r.Keep,
	}}
}

func (r repository) try(x *call) (api.Plan, error) {
	return x.try(api.PlanRequest{Repositories: []api.CreateRepository{r.request()}})
}

var errAttached = problem("schedule", "the address already has a repository, so no backup would be made; if nobody else writes to it, set `take_over = true`")

var repositories = kind[repository]{
	noun: "repository",
	doc:  "Where a tenant's backups go. The controller compares its secrets in each plan. Destroying it leaves the stored backups alone.",
	read: func(x *call, _ *repository) (repository, error) {
		r, err := x.Repository(x.ctx, x.ref)
		if err == nil && (r.Managed || r.Tenant == "") {
			err = errors.New("it holds the backups of the whole cluster; manage it with the ciao command")
		}
		return repository{Owned: owned(r.ID, r.Tenant), Name: r.Name, Address: r.Address, Schedule: r.Schedule, TimeZone: r.TimeZone, Keep: r.Keep, ReadOnly: r.ReadOnly}, err
	},
	normalize: func(r *repository) {
		if where, err := repoaddress.Parse(r.Address, true); err == nil {
			r.Address = where.String()
		}
	},
	stale: func(x *call, old, want repository) (bool, error) {
		if old.ReadOnly && want.TakeOver || !x.certain() {
			return true, nil
		}
		plan, err := want.try(x)
		return err == nil && plan.Repositories[0].Result != api.PutUnchanged, err
	},
	check: func(x *call, old *repository, want repository) error {
		if old != nil && old.ReadOnly && want.Schedule != "" && !want.TakeOver {
			return errAttached
		}
		where, err := repoaddress.Parse(want.Address, true)
		if err == nil && old == nil && want.Schedule != "" && !want.TakeOver { // it may replace one
			all, _ := x.Repositories(x.ctx)
			if slices.ContainsFunc(all, func(r api.Repository) bool { return r.Address == where.String() }) {
				return errAttached
			}
		}
		if err != nil && problemsOf(err) == nil {
			return problem("address", "%v", err)
		}
		return errorOf(want.try(x))
	},
	create: func(x *call, want repository) error {
		r, err := x.CreateRepository(x.ctx, want.request())
		if err != nil {
			return err
		}
		if r.ReadOnly && want.Schedule != "" && !want.TakeOver {
			if _, want.TakeOver = x.provider.adopted.Load(r.Tenant); !want.TakeOver {
				return cmp.Or(x.DeleteRepository(x.ctx, r.ID), errAttached)
			}
		}
		x.ref = r.ID
		if _, err := x.AwaitRepository(x.ctx, r); err != nil || !r.ReadOnly {
			return err
		}
		if !want.TakeOver {
			x.warn("is read-only", "The address already had a repository. To back up to it, set `take_over = true`.")
			return nil
		}
		return errorOf(x.UpdateRepository(x.ctx, x.ref, api.UpdateRepository{TakeOver: true}))
	},
	update: func(x *call, old, want repository) error {
		return errorOf(x.UpdateRepository(x.ctx, x.ref, api.UpdateRepository{RepositorySettings: want.request().RepositorySettings, TakeOver: old.ReadOnly && want.TakeOver}))
	},
	remove: func(x *call, old repository) error {
		err := x.DeleteRepository(x.ctx, x.ref)
		if err == nil {
			x.warn("keeps its backups", "They stay at %s. Keep the password to restore them.", old.Address)
		}
		return err
	},
}
