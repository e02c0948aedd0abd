package state

import "github.com/ciaocloud/ciao/cluster"

// Grants are created by operators. Workloads refer to them by name.
var Grants = own(Noun[cluster.Grant]{
	Table:   "grants",
	Word:    "grant",
	Meta:    func(g cluster.Grant) Meta { return Meta{ID: g.ID, Tenant: g.Tenant, Name: g.Name} },
	Bound:   Bound{Rows: 256, Bytes: 4 << 20},
	Cascade: DeleteWithTenant,
})
