package reconciler

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	commands "github.com/ciaocloud/ciao/cluster/controller/reconciler/command"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// decideInstances decides the next action for each instance of the agenda's next round.
func (r *Reconciler) decideInstances(view store.Reader, now time.Time) {
	var unplaced []placing
	for _, id := range r.agenda.instances.Take(perRound) {
		i, err := state.Instances.Get(view, id)
		if err != nil {
			continue
		}
		m := r.memory(id)
		s := r.surroundings(view, i)
		m.note(i, s, now)
		m.noteRouted(i, now)
		if delete(r.awaiting, id); s.company.awaits != "" {
			r.awaiting[id] = groupName{i.Tenant, i.Spec.Requirements.Together}
		}
		r.agenda.note(id, m)
		s.refused = r.agenda.refused.LenOf(m.tenant)
		d := decide(i, *m, s, r.timing, now)
		if n := r.networks[i.Subnet]; d.action == place && n != nil && n.subnet.CNCI == "" && !n.scouting.admits(id, now, r.timing.Answer) {
			d = decision{wake: now.Add(r.timing.PlaceAgain)}
		}
		r.deadlines.set(subject{ofInstance, id}, d.wake)
		if d.action == place {
			request := state.PlacementRequest(view, i, s.company.Company)
			request.Avoid = slices.Clone(m.avoid)
			r.avoidFaults(&request)
			if request.Architecture == "" && request.Node == "" && request.Beside == "" {
				if preferred, firm := state.PreferredArchitecture(view, r.overcommit, i); firm || m.refusal == "" {
					request.Architecture = preferred
				}
			}
			if i.IsCNCI() {
				request.Avoid = append(request.Avoid, state.TakenNodes(view, i)...)
				if m.refusal == "" { // later attempts take any node
					preferForCNCI(view, &request, r.lone)
				}
			}
			unplaced = append(unplaced, placing{request, i.Name, i.Created})
		}
		r.perform(view, i, m, d, now)
	}
	r.orderPlaces(inOrder(unplaced))
}

// placing is a request for a node, with what decides its turn.
type placing struct {
	request payload.PlacementRequest
	name    string
	created time.Time
}

// inOrder sorts requests. CNCIs go first, so that their own instances cannot take the last room
// from them. The others follow by age and name, so that web-1 and web-2 get their nodes in turn.
func inOrder(unplaced []placing) []payload.PlacementRequest {
	rank := func(p placing) int {
		if p.request.Kind == cluster.KindCNCI {
			return 0
		}
		return 1
	}
	slices.SortFunc(unplaced, func(a, b placing) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), a.created.Compare(b.created), cmp.Compare(len(a.name), len(b.name)), cmp.Compare(a.name, b.name))
	})
	requests := make([]payload.PlacementRequest, len(unplaced))
	for k := range unplaced {
		requests[k] = unplaced[k].request
	}
	return requests
}

// note remembers when an instance began to wait. Waiting for its group to leave a node does not
// count, because that is not for want of room.
func (m *memory) note(i cluster.Instance, s surroundings, now time.Time) {
	m.stays = s.stays
	if i.State == cluster.Pending && (m.waiting.IsZero() || s.company.leaving) {
		m.waiting = now
	}
	if i.State != cluster.Scheduled || s.restoring != "" {
		m.isolated = noTime
	} else if m.isolated.IsZero() {
		m.isolated = now
	}
}

func (r *Reconciler) surroundings(view store.Reader, i cluster.Instance) surroundings {
	s := surroundings{linked: r.linked, behind: r.behind, settling: r.placeable(), drained: r.drainedAt(i)}
	s.lost, s.unreachable = r.silence(i.Node)
	if known := r.nodes[i.Node]; known != nil {
		s.asked, s.asks, s.engineDown = known.asked, known.asks, known.engineDown(i.Kind)
	}
	if next, ok := state.Successor(view, i); ok {
		s.succeeded = next.State == cluster.Active
	}
	s.company, s.stopsFirst = r.companyOf(view, i), stopsFirst(view, i)
	s.leaving = i.Node != "" && r.node(i.Node).leaving()
	if s.leaving {
		s.stays = state.NoOtherNode(view, r.overcommit, i) != ""
	}
	if i.State == cluster.Scheduled {
		s.ready, s.obstacle = r.readiness(view, i)
	}
	if i.State == cluster.Scheduled || i.State == cluster.Starting {
		s.apart = separationOf(view, i)
		s.tooOld, _ = tooOld(view, i, i.Node)
		s.restoring, s.arriving = restoring(view, i), volumesArriving(view, i.ID)
	}
	return s
}

// perform carries out a decision.
func (r *Reconciler) perform(view store.Reader, i cluster.Instance, m *memory, d decision, now time.Time) {
	switch d.action {
	case rest:
	case mark:
		if i.State.May(d.state) {
			summary := ""
			if d.reason != "" && d.reason == m.refusal {
				summary = m.summary
			}
			r.editUnchanged(i, func(i *cluster.Instance) {
				state.Enter(i, d.state, d.reason, now.UTC())
				i.Summary, i.Cause = summary, d.cause
			})
		}
	case revive:
		m.revivals++
		r.editUnchanged(i, func(i *cluster.Instance) { state.Restart(i, now.UTC()) })
	case drained:
		r.editUnchanged(i, func(i *cluster.Instance) { i.Drained = i.Departing })
	case forget:
		r.forget(i.ID)
	default:
		r.command(view, i, m, d.action, now)
		again := decide(i, *m, r.surroundings(view, i), r.timing, now)
		r.deadlines.set(subject{ofInstance, i.ID}, again.wake)
	}
}

// command sends a command, or a question about the last one.
func (r *Reconciler) command(view store.Reader, i cluster.Instance, m *memory, a action, now time.Time) {
	switch a {
	case start:
		r.order(ssntp.Start, i.Node, r.startOf(view, i))
	case stop:
		r.order(ssntp.Stop, i.Node, payload.Stop{Instance: i.ID, Generation: i.Generation, Grace: i.StopGrace()})
	case withdraw:
		r.order(ssntp.Delete, i.Node, r.deleteOf(view, i))
	case inquire:
		r.order(ssntp.RequestInventory, i.Node, nil)
	case question:
		r.question(i.Node, now)
		return
	}
	m.sent(r, a, i, now)
}

// sent remembers a command.
func (m *memory) sent(r *Reconciler, a action, i cluster.Instance, now time.Time) {
	tries := 1
	if l := m.last; l.action == a && l.generation == i.Generation && l.node == i.Node {
		tries += l.tries
		r.meter.Repeat(operands[a].String())
	}
	m.last = command{action: a, generation: i.Generation, node: i.Node, sent: now, tries: tries}
}

// unchanged reports whether a decision made for then still suits now.
func unchanged(then, now cluster.Instance) bool {
	return then.State == now.State && then.Desired == now.Desired && then.Generation == now.Generation && then.Node == now.Node &&
		then.Retired == now.Retired && then.Replaces == now.Replaces &&
		(!now.ImageVolumes.Exist() || then.ImageVolumes == now.ImageVolumes)
}

// editUnchanged changes an instance if it is still as it was when that was decided.
func (r *Reconciler) editUnchanged(then cluster.Instance, change func(*cluster.Instance)) {
	r.editInstance(then.ID, func(i *cluster.Instance) bool {
		if !unchanged(then, *i) {
			return false
		}
		change(i)
		return true
	})
}

// forget removes an instance that wants to be deleted and that no node holds.
func (r *Reconciler) forget(id string) {
	r.edits = append(r.edits, edit{cost: removeCost, apply: func(tx store.Tx) (func(), error) {
		i, err := state.Instances.Get(tx, id)
		if err != nil || i.State != cluster.Deleting || i.Node != "" {
			return nil, nil
		}
		return nil, removeInstance(tx, i)
	}})
}

func (r *Reconciler) startOf(view store.Reader, i cluster.Instance) payload.Start {
	body := commands.Start(view, i, r.address)
	if n := r.networks[i.Subnet]; n != nil {
		body.Network.Subnet = r.attach(view, n, i.Node)
	}
	return body
}

// readiness reports whether the network of an instance is ready, or why not.
func (r *Reconciler) readiness(view store.Reader, i cluster.Instance) (ready bool, obstacle string) {
	n := r.networks[i.Subnet]
	if i.IsCNCI() || i.Subnet == "" {
		return true, ""
	}
	if n == nil {
		return false, "its subnet has no CNCI yet"
	}
	var trouble string
	if !n.serves(i.ID) {
		trouble = n.trouble()
	} else if trouble = cmp.Or(n.unenforced(view, i), n.unresolved(i.ID, time.Now())); trouble == "" {
		return true, ""
	}
	return false, fmt.Sprintf("the network of its subnet %s did not become ready: %s", n.subnet.Prefix, trouble)
}

// preferForCNCI narrows a CNCI's request to the best of the ready nodes. It prefers those of the
// newest version, and among them those that are not the machine of a lone controller, whose death
// would leave nobody to start a stand-in. lone are its addresses.
func preferForCNCI(r store.Reader, request *payload.PlacementRequest, lone []netip.Addr) {
	nodes := slices.DeleteFunc(slices.Collect(state.NodesForCNCIs(r)), func(n cluster.Node) bool {
		return slices.Contains(request.Avoid, n.ID)
	})
	const balancing = cluster.FeatureHealthCommand // of the same release
	for _, feature := range []cluster.Feature{balancing, cluster.FeatureAliases, cluster.FeatureHealthHeaders, cluster.FeatureSecurityGroups, cluster.FeatureIngressPorts} {
		able := slices.DeleteFunc(slices.Clone(nodes), func(n cluster.Node) bool { return !slices.Contains(n.Features, feature) })
		if len(able) == 0 {
			continue
		}
		if nodes = able; !slices.Contains(request.Features, feature) {
			request.Features = append(request.Features, feature)
		}
	}
	var controllers []string
	for _, n := range nodes {
		if slices.ContainsFunc(n.Underlay, func(a netip.Addr) bool { return slices.Contains(lone, a) }) {
			controllers = append(controllers, n.ID)
		}
	}
	if len(controllers) < len(nodes) {
		request.Avoid = append(request.Avoid, controllers...)
	}
}
