package reconciler

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// Nodes report what does not work for them. The reconciler records a report as a cluster.Fault once
// it has lasted, and decides which node's work fails over (ADR 104). Reports stay in memory,
// because every peer of a dead node sends one.

// faultDelay is how long a fault must be reported, with its nodes connected, before it is recorded.
// In that time a dead peer is noticed, and one that has returned is tested again.
func (t Timing) faultDelay() time.Duration { return 2 * t.Answer }

// failoverDelay is a third of the grace period, because the node has already taken its time to be
// sure.
func (t Timing) failoverDelay() time.Duration { return max(t.faultDelay(), t.NodeGrace/3) }

// reportedFault is a node's present report.
type reportedFault struct {
	payload.Fault
	since time.Time
}

// maxReportedFaults bounds what is remembered of a node.
const maxReportedFaults = 80

// noteFaults takes a node's report.
func (r *Reconciler) noteFaults(id string, faults []payload.Fault) {
	before, now := r.reportedFaults[id], time.Now()
	var after []reportedFault
	for _, f := range faults[:min(len(faults), maxReportedFaults)] {
		next := reportedFault{f, now}
		for _, old := range before {
			if old.Peer == f.Peer && (f.Peer.IsValid() || old.Cause == f.Cause && old.Kind == f.Kind) {
				next.since = old.since
			}
		}
		after = append(after, next)
	}
	if slices.Equal(before, after) {
		return
	}
	if r.reportedFaults[id] = after; after == nil {
		delete(r.reportedFaults, id)
	}
	r.reviewFaults()
}

// reviewFaults has the faults judged soon, so that many changes share one pass.
func (r *Reconciler) reviewFaults() {
	r.deadlines.advance(subject{kind: ofFaults}, time.Now().Add(r.timing.Answer/10))
}

// faultKey identifies a fault. A tunnel has the lower id in node, and no cause.
type faultKey struct {
	node, peer string
	cause      cluster.Cause
	kind       cluster.Kind
}

func keyOf(node string, f cluster.Fault) faultKey {
	if f.Peer != "" {
		return faultKey{node: min(node, f.Peer), peer: max(node, f.Peer)}
	}
	return faultKey{node: node, cause: f.Cause, kind: f.Kind}
}

func (k faultKey) ends() []string {
	if k.peer == "" {
		return []string{k.node}
	}
	return []string{k.node, k.peer}
}

// judgeFaults brings the faults in the nodes' rows up to date.
func (r *Reconciler) judgeFaults(now time.Time) {
	view := r.store.Latest()
	recorded := map[string][]cluster.Fault{}
	for n := range state.FaultyNodes(view) {
		recorded[n.ID] = n.Faults
	}
	if len(recorded)+len(r.reportedFaults) == 0 {
		return
	}
	// Nodes connect and data moves, and the following pass also repeats a lost transaction.
	r.deadlines.advance(subject{kind: ofFaults}, now.Add(r.timing.Answer))
	if !r.linked {
		return
	}
	wanted := r.assignFaults(view, r.standingFaults(view, recorded, now), recorded, now)
	for id := range recorded {
		if _, stays := wanted[id]; !stays {
			wanted[id] = nil
		}
	}
	for id, faults := range wanted {
		if !slices.Equal(faults, recorded[id]) {
			r.editNode(id, func(n *cluster.Node) (cluster.Event, bool) {
				before := *n
				n.Faults = faults
				return faultEvent(before, *n), !slices.Equal(before.Faults, faults)
			})
		}
	}
}

// standingFaults returns the faults that have lasted, without their Peer and Failover.
func (r *Reconciler) standingFaults(view store.Reader, recorded map[string][]cluster.Fault, now time.Time) map[faultKey]cluster.Fault {
	standing, known := map[faultKey]cluster.Fault{}, map[faultKey]cluster.Fault{}
	for id, faults := range recorded {
		for _, f := range faults {
			key := keyOf(id, f)
			if known[key] = f; r.mayPersist(key, now) {
				standing[key] = f
			}
		}
	}
	peers := map[netip.Addr]string{}
	for id, n := range r.nodes {
		if n.heard && n.echoes && len(n.underlay) > 0 {
			peers[n.underlay[0]] = id
		}
	}
	for _, id := range slices.Sorted(maps.Keys(r.reportedFaults)) {
		for _, report := range r.reportedFaults[id] {
			f := cluster.Fault{Cause: clipCause(report.Cause), Kind: cluster.Kind(state.Clip(string(report.Kind))), MTU: report.MTU, Since: report.since}
			if report.Peer.IsValid() {
				if f.Peer = peers[report.Peer]; f.Peer == "" || f.Peer == id {
					continue
				}
				if back := r.nodes[f.Peer].connected; back.After(f.Since) {
					f.Since = back
				}
			}
			key := keyOf(id, f)
			if old, is := known[key]; is {
				f.Since = old.Since
			} else if due := f.Since.Add(r.timing.faultDelay()); now.Before(due) {
				r.deadlines.advance(subject{kind: ofFaults}, due)
				continue
			}
			f.Since, f.Reason = f.Since.UTC().Round(0), describeFault(view, key, report.Fault)
			standing[key] = f
		}
	}
	return standing
}

// mayPersist reports whether a recorded fault must stand although nobody reports it: one of its
// nodes has only just left or connected, as in an upgrade or after a change of leader.
func (r *Reconciler) mayPersist(key faultKey, now time.Time) (doubt bool) {
	for _, id := range key.ends() {
		n := r.nodes[id]
		if n == nil || n.missing {
			return false
		}
		doubt = doubt || !n.heard || now.Sub(n.connected) < 2*r.timing.faultDelay()
	}
	return doubt
}

func describeFault(view store.Reader, key faultKey, report payload.Fault) string {
	if key.peer == "" {
		return state.Clip(report.Reason)
	}
	var names []string
	for _, id := range key.ends() {
		n, _ := state.Nodes.Get(view, id) // without a row it has only its id
		names = append(names, cmp.Or(n.Hostname, id))
	}
	slices.Sort(names)
	return state.Clip(fmt.Sprintf("between nodes %s and %s, %s", names[0], names[1], report.Reason))
}

// faultEvent describes the worst fault that has begun or begins to fail over, or the end of all.
func faultEvent(before, n cluster.Node) cluster.Event {
	for _, f := range n.Faults {
		if slices.ContainsFunc(before.Faults, func(old cluster.Fault) bool {
			return keyOf(n.ID, old) == keyOf(n.ID, f) && old.FailsOver() == f.FailsOver()
		}) {
			continue
		}
		if f.FailsOver() {
			return cluster.Event{Reason: "NodeSetAside", Message: "Other nodes take over work of node " + state.NodeName(n) + ": " + f.Reason}
		}
		return cluster.Event{Reason: "NodeFault", Message: "Node " + state.NodeName(n) + " has a fault: " + f.Reason}
	}
	if len(n.Faults) == 0 && n.State != cluster.NodeMissing {
		return cluster.Event{Severity: cluster.Info, Reason: "NodeFaultEnded", Message: "Node " + state.NodeName(n) + " no longer has a fault."}
	}
	return cluster.Event{}
}

// observeFaults follows the faults in a node's row.
func (r *Reconciler) observeFaults(n cluster.Node) {
	known := r.node(n.ID)
	known.echoes = len(n.Addresses) > 0
	if slices.Equal(known.faults, n.Faults) {
		return
	}
	if slices.ContainsFunc(known.faults, func(f cluster.Fault) bool { return f.Cause == cluster.CauseEngine }) {
		r.order(ssntp.RequestInventory, n.ID, nil) // its reports were ignored
	}
	known.faults = n.Faults
	if delete(r.setAside, n.ID); n.SetAside() {
		r.setAside[n.ID] = true
	}
	r.wakeNode(n.ID, false)
	r.reviewFaults()
}

// engineDown reports whether the state of the node's instances of a kind is unknown.
func (n *node) engineDown(kind cluster.Kind) bool {
	return slices.ContainsFunc(n.faults, func(f cluster.Fault) bool { return f.Cause == cluster.CauseEngine && f.Kind == kind && f.FailsOver() })
}

// avoidFaults keeps an instance off the nodes that are set aside, unless it can run on only one
// node. It also keeps a user of Ceph off the nodes that are cut off from that.
func (r *Reconciler) avoidFaults(request *payload.PlacementRequest) {
	if len(r.setAside) > 0 && request.Node == "" && request.Hostname == "" && request.Beside == "" {
		request.Avoid = append(request.Avoid, slices.Sorted(maps.Keys(r.setAside))...)
	}
	if request.Storage == "" {
		return
	}
	for n := range state.FaultyNodes(r.store.Latest()) {
		if state.CutOffFromCeph(n) {
			request.Avoid = append(request.Avoid, n.ID)
		}
	}
}
