package survey

import (
	"github.com/ciaocloud/ciao/cluster/controller/attention"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func (r *reporter) addChannels() {
	for c := range state.Channels.List(r.Store, r.scope) {
		r.add(Entry{Kind: "channel", ID: c.ID, Name: c.Name, Tenant: c.Tenant, Concern: attention.Channel(c)})
	}
}
