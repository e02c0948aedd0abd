package main

import (
	"cmp"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

type workload struct {
	api.CreateWorkload `tf:"fixed"`
	Owned
}

var workloads = kind[workload]{
	noun:      "workload",
	doc:       "The recipe of plain instances. Any change replaces it, and its instances with it.",
	read:      readWorkload,
	normalize: func(w *workload) { normalizeWorkload(&w.CreateWorkload) },
	check: func(x *call, _ *workload, want workload) error {
		private := want.CreateWorkload
		private.Visibility = ""
		return x.tryShared(want.Visibility, api.PlanRequest{Workloads: []api.CreateWorkload{private}})
	},
	create: func(x *call, want workload) error {
		w, err := x.CreateWorkload(x.ctx, want.CreateWorkload)
		x.ref = w.ID
		return err
	},
	remove: func(x *call, old workload) error { return x.ForTenant(old.TenantID).DeleteWorkload(x.ctx, x.ref) },
}

var errViewer = errors.New("a viewer cannot see all its attributes; log in with the role member")

func readWorkload(x *call, _ *workload) (workload, error) {
	w, err := x.Workload(x.ctx, x.ref)
	recipe, hidden := recipeOf(w)
	return workload{recipe, owned(w.ID, w.Tenant)}, cmp.Or(err, hidden)
}

func recipeOf(w api.Workload) (api.CreateWorkload, error) {
	if w.Redacted {
		return api.CreateWorkload{}, errViewer
	}
	return convert[api.CreateWorkload](w), nil
}

// normalizeWorkload rewrites a workload as the controller would, unless it cannot be parsed.
func normalizeWorkload(w *api.CreateWorkload) cluster.WorkloadSpec {
	spec, err := w.Spec()
	if err == nil {
		*w = api.NewWorkload(w.Name, cmp.Or(w.Visibility, cluster.Private), spec.WithDefaults())
	}
	return spec
}

// claimWorkload refuses to overwrite somebody's workload with the recipe of a service or job. An
// equal one is what deleting the service with the ciao command leaves behind.
func (x *call) claimWorkload(recipe api.CreateWorkload) error {
	found, err := x.Workload(x.ctx, recipe.Name)
	if missing(err, "workload") || err == nil && found.Tenant == "" {
		return nil
	} else if err != nil {
		return err
	}
	r := managed[workload]{kind: workloads, model: modelOf[workload]()}
	if len(r.differences(r.encode(workload{CreateWorkload: recipe}), r.encode(workload{CreateWorkload: convert[api.CreateWorkload](found)}))) > 0 {
		return problem("name", "a different workload has this name, and would be overwritten; choose another name, "+
			"adopt what runs it with %s, or run `%s --tenant %s delete workload %s`", x.importCommand(), x.provider.ciao, found.Tenant, found.Name)
	}
	return nil
}

// releaseWorkload deletes the workload of a deleted service or job, unless others use it.
func (x *call) releaseWorkload(owner, name string) error {
	found, err := x.Workload(x.ctx, name)
	if err == nil && found.Tenant != "" && name == owner {
		err = x.DeleteWorkload(x.ctx, found.ID)
	}
	if missing(err, "workload") || errors.Is(err, cluster.ErrConflict) {
		return nil
	}
	return err
}
