package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/ciaocloud/ciao/cluster"
)

// ModifyPlan makes the whole plan from the configuration and the state. For a replacement, OpenTofu
// calls it again without the state.
func (r *managed[M]) ModifyPlan(ctx context.Context, request resource.ModifyPlanRequest, response *resource.ModifyPlanResponse) {
	if request.Plan.Raw.IsNull() {
		if !request.State.Raw.IsNull() {
			r.provider.run(ctx, &response.Diagnostics, "plan", r.noun, valuesOf(request.State.Raw), r.planDeletion)
		}
		return
	}
	config, state, plan := valuesOf(request.Config.Raw), valuesOf(request.State.Raw), valuesOf(request.Config.Raw)
	creates := request.State.Raw.IsNull()
	for _, a := range r.attributes {
		switch fromCluster := a.is(output) || a.is(sticky) && config[a.name].IsNull(); {
		case a.is(writeOnly):
			plan[a.name] = tftypes.NewValue(r.typ.AttributeTypes[a.name], nil)
		case fromCluster && creates:
			plan[a.name] = r.unknown(a)
		case fromCluster:
			plan[a.name] = state[a.name]
		}
	}
	if !creates || r.provider.client != nil {
		r.provider.run(ctx, &response.Diagnostics, "plan", r.noun, plan, func(x *call) (err error) {
			if x.config = config; creates {
				return r.planCreation(x, plan)
			}
			mark, _ := request.Private.GetKey(ctx, unfinishedKey)
			x.unfinished = mark != nil
			response.RequiresReplace, err = r.planUpdate(x, state, plan)
			return cmp.Or(err, r.provider.blocks.plan(x.ref, len(response.RequiresReplace) > 0))
		})
	}
	response.Plan.Raw = r.object(plan)
}

func (r *managed[M]) unknown(a attribute) tftypes.Value {
	return tftypes.NewValue(r.typ.AttributeTypes[a.name], tftypes.UnknownValue)
}

func (r *managed[M]) planDeletion(x *call) error {
	if r.stake != nil {
		if data, _ := r.stake(x, x.ref); data == erasedData { // the deletion reports any error
			x.warnErased()
		}
	}
	return r.provider.blocks.plan(x.ref, true)
}

func (r *managed[M]) planCreation(x *call, plan values) error {
	if !x.config["tenant"].IsKnown() {
		x.Client = x.ForTenant(unknownText)
	}
	if err := x.judge(r.check(x, nil, r.wanted(plan, x.config))); err != nil {
		return err
	}
	name := as[string](plan["name"])
	if r.stake == nil || name == "" {
		return nil
	}
	// A provider is not told about -replace, a taint or a renamed block. All leave the name taken.
	err := r.protectData(x, name, "name", "is taken by one with data, which a replacement would delete; to keep it, use `tofu untaint` or a moved block, or if no state has it, "+x.importCommand())
	if err != nil {
		return err
	}
	return x.announceKept(r.noun, name)
}

// planUpdate edits the plan of an existing resource, and returns the attributes that replace it.
func (r *managed[M]) planUpdate(x *call, state, plan values) (replace path.Paths, err error) {
	changed := r.differences(state, plan)
	if moves, err := x.changesTenant(state, plan); err != nil {
		return nil, err
	} else if moves {
		changed = append(changed, "tenant")
	}
	for _, a := range r.attributes {
		// The cluster may have lost a required value, such as an undeleted instance's workload.
		lost := a.is(required) && as[string](state[a.name]) == ""
		if a.is(fixed) && !lost && slices.Contains(changed, a.name) {
			replace = append(replace, path.Root(a.name))
		}
	}
	if len(replace) > 0 {
		return replace, r.protectData(x, x.ref, replace[0].String(), "changing it replaces the "+r.noun+", which loses its data; undo the change")
	}
	old, want, updates := r.decode(state), r.wanted(plan, x.config), len(changed) > 0
	if !updates && r.stale != nil {
		if updates, err = r.stale(x, old, want); err != nil {
			return nil, err
		}
	}
	if !updates {
		r.keepSpelling(x, state, plan)
		return nil, nil
	}
	for _, a := range r.attributes {
		if a.is(output) && !a.is(fixed) {
			plan[a.name] = r.unknown(a)
		}
	}
	return nil, x.judge(r.check(x, &old, want))
}

// keepSpelling empties a plan that only spells the state differently, as after an import. During
// apply, which refreshes nothing, OpenTofu plans each change again and expects the same spelling.
func (r *managed[M]) keepSpelling(x *call, state, plan values) {
	keep := r.provider.blocks.note(x.ref, fate{}).reads > 0
	was, now := r.encode(r.decode(state)), r.encode(r.decode(plan))
	for _, a := range r.attributes {
		forbidden := state[a.name].IsNull() && !plan[a.name].IsNull() || !plan[a.name].IsFullyKnown() // by OpenTofu
		if forbidden || a.is(local) && a.name != "tenant" && !was[a.name].Equal(now[a.name]) {
			keep = false
		}
	}
	if keep {
		maps.Copy(plan, state)
	}
}

func (x *call) changesTenant(state, plan values) (bool, error) {
	wanted, id := as[string](plan["tenant"]), as[string](state["tenant_id"])
	unset := x.config["tenant"].IsNull()
	if unset && id != "" {
		wanted = x.provider.client.ActsFor() // where a replacement would go
	}
	if wanted == "" || wanted == id || wanted == as[string](state["tenant"]) {
		return !plan["tenant"].IsKnown(), nil
	}
	found, err := x.ForTenant("").Tenant(x.ctx, wanted)
	switch {
	case missing(err, "tenant"):
		return false, problem("tenant", "%v; if this run creates or renames it, use its id", err)
	case err == nil && unset && found.ID != id:
		return false, problem("tenant", "it is not in the provider's tenant %s; set tenant = %q", found.Name, id)
	}
	return found.ID != id, err
}

// lossCauses mark the refusals that discard_data lifts.
var lossCauses = []cluster.Cause{cluster.CauseLocalData, cluster.CauseHiddenData, cluster.CauseVolume, cluster.CauseOwnVolume}

// judge returns the error of a check if the change cannot succeed. The controller sees one resource
// at a time, so a refusal that the rest of the run may lift is at most a warning.
func (x *call) judge(err error) error {
	switch certain := x.certain(); {
	case missing(err, "tenant") && x.config["tenant"].IsKnown():
		return problem("tenant", "%v; name a tenant in which you have a role", err)
	case errors.Is(err, cluster.ErrNotFound), errors.Is(err, cluster.ErrExists):
	case len(problemsOf(err)) > 0 && !certain:
		for _, p := range problemsOf(err) {
			if at, value, text := x.locate(p); !value.IsNull() && value.IsFullyKnown() {
				x.diagnostics.AddAttributeWarning(at, x.subject+" seems to have an invalid "+at.String(), text+"\n\nIt is checked again when all its values are known.")
			}
		}
	case certain && slices.Contains(lossCauses, cluster.CauseOf(err)):
		return problem("workload", "%s", explain(err))
	case errors.Is(err, cluster.ErrConflict), errors.Is(err, cluster.ErrOverQuota), errors.Is(err, cluster.ErrNoCapacity),
		errors.Is(err, cluster.ErrPermission), errors.Is(err, cluster.ErrInvalid) && !certain:
		if certain {
			x.warn("would be refused now", "%s\n\nApplying it fails, unless another change of this plan resolves that first.", explain(err))
		}
	default:
		return err
	}
	return nil
}

// certain reports whether all values of the configuration are known, apart from the tenant.
func (x *call) certain() bool {
	for name, value := range x.config {
		if name != "tenant" && !value.IsFullyKnown() {
			return false
		}
	}
	return true
}
