package state

import "github.com/ciaocloud/ciao/cluster"

// Channels hold their addresses encrypted. Tenants do not see those of the operator.
var Channels = own(Noun[cluster.Channel]{
	Table:   "channels",
	Word:    "channel",
	Meta:    func(c cluster.Channel) Meta { return Meta{ID: c.ID, Tenant: c.Tenant, Name: c.Name} },
	Bound:   Bound{Rows: 10, Bytes: 8 << 20},
	Cascade: DeleteWithTenant,
	Shared:  true,
})
