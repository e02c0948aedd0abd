package plan

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// Rollback has the arguments of service.RollBackTo, and its precondition.
type Rollback struct {
	Service  string // name or id
	Revision uint64
	Match    []usecase.Tag
	Force    bool
}

func (p planning) rollBack(n int) error {
	wanted := p.request.Rollbacks[n]
	s, err := state.Services.Find(p.Tx, p.tenant, wanted.Service)
	if err != nil {
		return err
	}
	if err := usecase.CheckMatch("service", s.Name, s, wanted.Match); err != nil {
		return err
	}
	result, err := service.RollBackTo(p.Tx, p.planner.Controller.Site(), &s, wanted.Revision, wanted.Force)
	p.plan.Rollbacks = append(p.plan.Rollbacks, result)
	return cluster.Wrap(err, "service %q", s.Name)
}
