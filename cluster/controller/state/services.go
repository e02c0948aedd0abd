package state

import (
	"cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Services block the deletion of their tenant, as their instances do.
var Services = own(Noun[cluster.Service]{
	Table:   "services",
	Word:    "service",
	Meta:    func(s cluster.Service) Meta { return Meta{ID: s.ID, Tenant: s.Tenant, Name: s.Name} },
	Bound:   Bound{Rows: 2000, Bytes: 32 << 20},
	Cascade: BlockTenant,
})

// ServiceName is the name of a service, or its id when it is gone.
func ServiceName(r store.Reader, id string) string {
	row, _ := Services.Get(r, id)
	return cmp.Or(row.Name, id)
}
