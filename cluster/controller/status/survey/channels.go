package survey

import (
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
)

func (r *reporter) addChannels() {
	for c := range state.Channels.List(r.Store, r.scope) {
		r.add(Entry{Kind: "channel", ID: c.ID, Name: c.Name, Tenant: c.Tenant, Concern: attention.Channel(c)})
	}
}
