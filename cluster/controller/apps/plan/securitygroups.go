package plan

import (
	"context"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/securitygroup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// PutSecurityGroup creates a security group or makes it match, and returns warnings about it. The
// wanted Name may be an id.
func (p Planner) PutSecurityGroup(ctx context.Context, wanted cluster.SecurityGroup, only Precondition) (change securitygroup.Change, warnings []string, err error) {
	ref := wanted.Name
	err = p.Controller.Transact(ctx, wanted.Tenant, func(tx store.Tx) error {
		deleting := func(cluster.SecurityGroup) bool { return false }
		if wanted.Name, err = resolve(tx, state.SecurityGroups, wanted.Tenant, ref, only, deleting, "ciao apply"); err != nil {
			return err
		}
		if change, err = securitygroup.Put(tx, wanted); err == nil {
			warnings = securitygroup.Warnings(tx, wanted.Tenant, []string{wanted.Name}, nil)
		}
		return err
	})
	return change, warnings, err
}

func securityGroupStep(g cluster.SecurityGroup) Step {
	step := Step{Kind: state.SecurityGroups.Any.Kind(), Name: g.Name, Project: g.Project}
	if g.ID != "" {
		step.Tag = usecase.TagOf(g)
	}
	return step
}

func (p planning) putSecurityGroup(n int) error {
	wanted := p.request.SecurityGroups[n]
	change, err := securitygroup.Put(p.Tx, wanted)
	if err != nil {
		return err
	}
	step := securityGroupStep(change.Old)
	step.Name, step.SecurityGroup = wanted.Name, change
	p.plan.SecurityGroups = append(p.plan.SecurityGroups, step)
	return p.checkProject(step, wanted.Project)
}

// concludeSecurityGroups prunes the groups that have left the manifest, and collects the warnings.
// It comes last, because the other steps free those groups.
func (p planning) concludeSecurityGroups() {
	if len(p.refusals) > 0 || !p.goesOn() {
		return
	}
	var listed []string
	for _, g := range p.request.SecurityGroups {
		listed = append(listed, g.Name)
	}
	if r := p.request; r.Prune != "" && len(r.PruneOnly)+len(r.Unlisted) == 0 {
		left := slices.DeleteFunc(slices.Collect(state.SecurityGroups.By(p.Tx, state.ByTenant, p.tenant)), func(g cluster.SecurityGroup) bool {
			return g.Project != r.Prune || slices.Contains(listed, g.Name)
		})
		sorting.Sort(left, func(a, b cluster.SecurityGroup) int { return strings.Compare(a.Name, b.Name) })
		deleted, kept, err := securitygroup.Prune(p.Tx, left)
		p.note(Refusal{List: RefusedPruning, Err: err})
		for _, g := range deleted {
			p.plan.PrunedSecurityGroups = append(p.plan.PrunedSecurityGroups, securityGroupStep(g))
		}
		for _, refusal := range kept {
			p.plan.Warnings = append(p.plan.Warnings, "not pruned: "+refusal.Error())
		}
	}
	p.plan.Warnings = append(p.plan.Warnings, securitygroup.Warnings(p.Tx, p.tenant, listed, p.request.workloads())...)
}

// workloads has the names and ids of the workloads that a request defines or runs.
func (r Request) workloads() map[string]bool {
	refs := map[string]bool{}
	for _, w := range r.Workloads {
		refs[w.Name] = true
	}
	for _, put := range r.Services {
		refs[put.Workload] = true
	}
	for _, put := range r.Jobs {
		refs[put.Workload] = true
	}
	for _, some := range r.Instances {
		refs[some.Workload] = true
	}
	return refs
}
