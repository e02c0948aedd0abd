package plan

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// hasLeft reports whether a service of the request's project is no longer in its files.
func (r Request) hasLeft(s cluster.Service, listed map[string]bool) bool {
	return !listed["service "+s.Name] && (len(r.PruneOnly) == 0 && s.Spec.Labels[r.SparedLabel] == "" || slices.Contains(r.PruneOnly, s.Name))
}

// rememberDeparted prepares checkRename: a service that has left the files counts as deleted,
// whether or not it is pruned.
func (p planning) rememberDeparted() {
	isNew := func(put Service) bool {
		_, exists := state.ServiceNamed(p.Tx, p.tenant, put.Name)
		return !exists
	}
	if !slices.ContainsFunc(p.request.Services, isNew) {
		return
	}
	listed, projects := p.request.listed(), p.request.projects()
	for _, s := range slices.Collect(state.Services.By(p.Tx, state.ByTenant, p.tenant)) {
		if projects[s.Spec.Project] && p.request.hasLeft(s, listed) && p.goesOn() {
			p.note(Refusal{List: RefusedPruning, Err: service.RememberMounts(p.Tx, s)})
		}
	}
}

func (p planning) prune() {
	if p.request.Prune == "" {
		return
	}
	listed, only := p.request.listed(), p.request.PruneOnly
	dependencies := map[string][]cluster.Dependency{} // of the pruned services
	for _, s := range slices.Collect(state.Services.By(p.Tx, state.ByTenant, p.tenant)) {
		if s.Spec.Project == p.request.Prune && p.request.hasLeft(s, listed) && p.goesOn() {
			dependencies[s.Name] = s.Spec.DependsOn
			p.remove(serviceStep(s), state.Instances.By(p.Tx, state.ByService, s.ID))
			p.note(Refusal{List: RefusedPruning, Err: p.RemoveService(s)})
		}
	}
	for j := range state.Jobs.By(p.Tx, state.ByTenant, p.tenant) {
		declared := j.Lease == 0 && j.Recipe.Spec.OneOff == nil // no manifest lists the others
		if j.Spec.Project == p.request.Prune && !listed["job "+j.Name] && declared && len(only) == 0 && p.goesOn() {
			p.remove(jobStep(j), state.Instances.By(p.Tx, state.ByJob, j.ID))
		}
	}
	names := sorting.Sorted(maps.Keys(dependencies), func(a, b string) int { return cmp.Compare(b, a) })
	order, _ := cluster.StartOrder(names, func(name string) []cluster.Dependency { return dependencies[name] })
	turn := map[string]int{}
	for n, name := range order {
		turn["service "+name] = -n // dependents go first
	}
	sorting.Sort(p.plan.Pruned, func(a, b Step) int {
		return cmp.Or(cmp.Compare(b.Kind, a.Kind), turn[a.Kind+" "+a.Name]-turn[b.Kind+" "+b.Name], cmp.Compare(a.Name, b.Name))
	})
}

func (p planning) remove(step Step, instances iter.Seq[cluster.Instance]) {
	var discarded []string
	for i := range instances {
		if data := state.DataAtStake(i); data != "" {
			discarded = append(discarded, "the "+data+" of instance "+i.Name)
		}
	}
	slices.Sort(discarded)
	switch list := service.ListSome(discarded, ", "); {
	case list == "":
	case p.request.Force:
		step.Service.Notes = []string{service.DiscardNote(list)}
	default:
		p.note(Refusal{List: RefusedPruning, Err: state.Conflictf("pruning %s %s would discard %s; use --force to allow that", step.Kind, step.Name, list)})
	}
	p.plan.Pruned = append(p.plan.Pruned, step)
}
