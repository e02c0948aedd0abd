package reconciler

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// The scheduler announces only nodes that leave. So while a CNCI's node is not connected, its agent
// is pinged with an empty Configure. A live agent ignores that. The scheduler returns it as
// Undeliverable if the agent has no session, or when the session of a silent agent ends.

// pingInterval is also how long an agent must stay absent to count as lost. A launcher that
// replaces its agents during an upgrade has connected by then.
func (t Timing) pingInterval() time.Duration { return t.Answer / 5 }

// reconnectTime is how long live peers may take to find a scheduler that has restarted.
func (t Timing) reconnectTime() time.Duration { return 2 * t.Answer }

// wakeAgents has the networks tended whose CNCIs are on a node that has left or returned.
func (r *Reconciler) wakeAgents(node string) {
	for _, n := range r.networks {
		if n.hosts(node) {
			n.wake()
		}
	}
}

// tendAgent pings the agent of a CNCI whose node is not connected, and records when a lost agent
// has caught up.
func (r *Reconciler) tendAgent(n *network, a *agent, now time.Time) {
	_, unreachable := r.silence(a.cnci.Node)
	if !unreachable {
		a.expect()
	}
	lost := !a.cnci.AgentLost.IsZero()
	if lost && a.absent.IsZero() && a.applied != nil && a.problem == "" {
		r.editInstance(a.cnci.ID, func(i *cluster.Instance) bool {
			i.AgentLost = noTime
			return true
		})
	}
	if !unreachable || !r.linked || lost && !a.absent.IsZero() {
		return
	}
	if !now.Before(a.nextPing) {
		r.order(ssntp.Configure, a.cnci.ID, payload.Configure{})
		a.nextPing = now.Add(r.timing.pingInterval())
	}
	r.deadlines.advance(subject{ofSubnet, n.subnet.ID}, a.nextPing)
}

// expect ends an agent's absence. Whatever it had applied before, it must confirm the present
// configuration.
func (a *agent) expect() {
	if !a.absent.IsZero() {
		a.absent, a.flight, a.applied = noTime, nil, nil
		a.outdate()
	}
}

// missAgent handles a frame that the scheduler could not deliver to a CNCI's agent.
func (r *Reconciler) missAgent(id string, now time.Time) {
	n := r.networks[r.cncis[id]]
	if n == nil || n.agents[id] == nil {
		return
	}
	a := n.agents[id]
	node := a.cnci.Node
	if _, unreachable := r.silence(node); !unreachable || now.Before(r.since.Add(r.directory.reconnectTime(node, r.timing))) {
		return
	}
	if a.absent.IsZero() {
		a.absent, a.nextPing = now, now.Add(r.timing.pingInterval())
		n.wake()
		return
	}
	if now.Sub(a.absent) < r.timing.pingInterval() || !a.cnci.AgentLost.IsZero() {
		return
	}
	r.nodeLeft(node) // an earlier leader or scheduler may have seen it leave
	r.editInstance(id, func(i *cluster.Instance) bool {
		if i.Node != node || !i.AgentLost.IsZero() {
			return false
		}
		i.AgentLost = now.UTC()
		return true
	})
}

// doubtDead seeds the probes of instances as failing if their node died together with a CNCI.
// Otherwise the stand-in would send them connections until it had counted their failures itself.
func (n *network) doubtDead(probes []payload.Probe) []payload.Probe {
	for _, a := range n.agents {
		if a.cnci.AgentLost.IsZero() {
			continue
		}
		for k, p := range probes {
			if n.at[p.Instance] == a.cnci.Node && p.Seed == cluster.HealthPassing {
				probes[k].Seed = cluster.HealthFailing
			}
		}
	}
	return probes
}
