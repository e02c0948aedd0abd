package survey

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// SpaceByTenant divides the nodes' measurements among tenants. Otherwise the reports of many
// tenants would each look at the data of all.
type SpaceByTenant struct {
	Store    store.Reader
	byTenant map[string]map[string]cluster.Space // and then by node
}

// Of returns Machines.Space for a tenant. whole may be nil.
func (s *SpaceByTenant) Of(tenant string, whole func(node string) cluster.Space) func(node string) cluster.Space {
	if s.byTenant == nil && whole != nil {
		s.divide(whole)
	}
	own := s.byTenant[tenant]
	if own == nil {
		return nil
	}
	return func(node string) cluster.Space { return own[node] }
}

func (s *SpaceByTenant) divide(whole func(node string) cluster.Space) {
	s.byTenant = map[string]map[string]cluster.Space{}
	for n := range state.Nodes.All(s.Store) {
		space := whole(n.ID)
		share := func(tenant string) cluster.Space {
			if s.byTenant[tenant] == nil {
				s.byTenant[tenant] = map[string]cluster.Space{}
			}
			part, found := s.byTenant[tenant][n.ID]
			if !found {
				part = space
				part.Volumes, part.Instances = map[string]cluster.DataUse{}, map[string]cluster.DataUse{}
				s.byTenant[tenant][n.ID] = part
			}
			return part
		}
		for id, use := range space.Volumes {
			if !mayLackRoom(space, use) && !attention.NearlyFull(use.UsedMiB, use.SizeMiB) {
				continue
			}
			if v := state.Volumes.Peek(s.Store, id); v != nil {
				share(v.Tenant).Volumes[id] = use
			}
		}
		for id, use := range space.Instances {
			if !mayLackRoom(space, use) {
				continue
			}
			if i := state.Instances.Peek(s.Store, id); i != nil {
				share(i.Tenant).Instances[id] = use
			}
		}
	}
}
