package plan

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// checkRename refuses a new service that looks like a renamed one without its data.
func (p planning) checkRename(n int) error {
	at := slices.IndexFunc(p.plan.Services, func(step Step) bool { return step.Name == p.request.Services[n].Name })
	if at < 0 || !p.plan.Services[at].Service.Created {
		return nil
	}
	inUse := func(v cluster.Volume, last cluster.LastMount) bool {
		return slices.Contains(p.request.Unlisted, last.Service) ||
			slices.ContainsFunc(p.plan.Services, func(step Step) bool { return state.NamesVolume(step.Service.Service.Current.Spec, v) }) ||
			slices.ContainsFunc(p.request.Services, func(put Service) bool {
				return p.refused[put.Name] && put.Edit != nil && state.NamesVolume(put.Edit.Spec, v)
			})
	}
	var pruned []string
	for _, step := range p.plan.Pruned {
		if step.Kind == "service" {
			pruned = append(pruned, step.Name)
		}
	}
	result := &p.plan.Services[at].Service
	notes, err := service.CheckRename(p.Tx, result.Service, inUse, pruned, p.request.Services[n].Force)
	result.Notes = append(result.Notes, notes...)
	return err
}
