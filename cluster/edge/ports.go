package edge

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/cluster/edge/reach"
	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// newReach returns the part that opens other members' published ports to this one's containers.
func (m *member) newReach(config Config) *reach.Reach {
	return reach.New(reach.Config{
		Directory: config.Dir,
		Self:      m.self,
		Call:      m.dialer.Reach,
		Known:     m.dialableMembers,
		Hosts:     m.hosts,
		Local:     config.Guests,
		Scale:     m.scale,
		Logger:    m.logger,
	})
}

func (m *member) dialableMembers() (members []peer.Ref, full bool) {
	known := m.known()
	for _, k := range known {
		if !k.Silent && !k.Undialable {
			members = append(members, peer.Ref{ID: k.ID, Address: k.Addr})
		}
	}
	return members, len(known) >= view.Size
}

// hosts returns the hosts of this member's containers, and those where they publish ports.
func (m *member) hosts() (all, publishing []peer.Ref) {
	for _, group := range byHost(m.ledger.read().where(func(r record) bool { return !r.HostLeft && r.named() })) {
		all = append(all, group[0].Host)
		if slices.ContainsFunc(group, func(r record) bool { return r.Publishes }) {
			publishing = append(publishing, group[0].Host)
		}
	}
	return all, publishing
}

// connectContainers waits until the run's containers reach each other's ports. A failure does not
// undo the run, because they may not need to, and it is retried in the background.
func (r *run) connectContainers(ctx context.Context) {
	if r.guests == nil {
		return
	}
	var hosts []peer.Ref
	for _, rec := range r.ledger.read().where(r.owns) {
		hosts = append(hosts, rec.Host)
	}
	if err := r.reach.Connect(ctx, hosts); err != nil && ctx.Err() == nil {
		r.say(r.containers, "the containers may not reach each other's ports yet (%v); retrying in the background", err)
	}
}
