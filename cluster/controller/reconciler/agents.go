package reconciler

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// agent is what the reconciler knows of one CNCI and its agent. A subnet has several during a
// failover; each is sent the same configuration.
type agent struct {
	cnci cluster.Instance
	// when the configuration began to differ from what was sent; zero: it does not
	changed time.Time
	flight  *wanted // sent and not yet applied
	applied *wanted // known to be applied
	newest  uint64  // revision that it reported last
	heard   bool    // it has reported to this controller
	problem string  // as reported
	// its version resolves aliases; warned says that the tenant was told that it does not
	resolves, warned bool
	// the same for security groups
	enforces, warnedOfGroups bool
	// applied external addresses that it could not claim, and why
	unclaimed map[netip.Addr]string
	// published ports that it could not bind
	unpublished map[payload.Unpublished]bool

	// since when neither it nor its node is connected; zero: that is not known
	absent   time.Time
	nextPing time.Time
}

// outdate notes that the configuration may differ from what was sent.
func (a *agent) outdate() {
	if a.changed.IsZero() {
		a.changed = time.Now()
	}
}

// revision is the newest one that this controller has sent.
func (a *agent) revision() uint64 {
	switch {
	case a.flight != nil:
		return a.flight.body.Revision
	case a.applied != nil:
		return a.applied.body.Revision
	}
	return 0
}

// observeCNCI follows the row of one of the subnet's CNCIs.
func (n *network) observeCNCI(i cluster.Instance) {
	if n.agents[i.ID] == nil {
		n.agents[i.ID] = &agent{}
	}
	n.agents[i.ID].cnci = i
	n.follow()
	n.touch()
}

// dropCNCI forgets a CNCI whose row was deleted.
func (n *network) dropCNCI(id string) {
	delete(n.agents, id)
	n.follow()
	n.touch()
}

// follow points n.agent at the CNCI that serves.
func (n *network) follow() {
	serving := n.agents[n.subnet.CNCI]
	if standIn := n.agents[n.subnet.StandIn]; standIn != nil && state.HasTakenOver(standIn.cnci) {
		serving = standIn
	}
	if serving == nil {
		serving = &agent{}
	}
	if serving.cnci.ID != n.cnci.ID {
		if n.cnci.ID != "" {
			n.probes.epoch = time.Now().UnixNano()
		}
		n.touch()
	}
	n.agent = serving
}

// resend schedules an immediate retry of unacknowledged CNCI configurations, which the previous
// scheduler may have dropped.
func (n *network) resend() {
	for _, a := range n.agents {
		if a.flight != nil {
			a.flight.sent = noTime
		}
	}
}

// hosts reports whether one of the subnet's CNCIs is on a node.
func (n *network) hosts(node string) bool {
	for _, a := range n.agents {
		if a.cnci.Node == node && node != "" {
			return true
		}
	}
	return false
}
