package reconciler

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// receive handles one message of the link.
func (r *Reconciler) receive(ctx context.Context, m message) {
	switch m.link {
	case linkUp:
		r.linkUp(m.resumed)
	case linkDown:
		r.linked = false
	default:
		r.receiveFrame(ctx, m)
	}
}

// linkUp resumes sending. A scheduler that does not know this controller reports the nodes as they
// connect, so until then nothing is known of them.
func (r *Reconciler) linkUp(resumed bool) {
	r.linked = true
	if !resumed {
		r.since = time.Now()
		r.forgetAbsences()
		clear(r.reportedFaults)
		for _, known := range r.nodes {
			known.heard, known.lost, known.missing, known.asked, known.asks = false, noTime, false, noTime, 0
		}
		for _, m := range r.memories {
			m.last.sent = noTime
		}
		for _, n := range r.networks {
			n.resend()
		}
		r.refresh()
	}
	r.watchSilence()
	r.directory.expire()
	for _, n := range r.networks {
		n.wake()
	}
	view := r.store.Latest()
	r.resumeVolumes(view, "")
	for i := range state.Instances.All(view) {
		if !i.State.Settled() || i.State == cluster.Missing || i.State == cluster.Active {
			r.wake(i.ID)
		}
	}
}

func (r *Reconciler) receiveFrame(ctx context.Context, m message) {
	f := m.frame
	source := f.Source.String()
	now := time.Now()
	var err error
	switch f.Operand {
	case ssntp.Placed:
		err = payload.Handle(f.Payload, r.placed)
	case ssntp.PlacementFailure:
		err = payload.Handle(f.Payload, func(body payload.PlacementFailure) { r.notPlaced(body, now) })
	case ssntp.InstanceState:
		r.hear(source)
		if m.report != nil {
			r.report(source, *m.report, m.came)
			r.outdateDelete(source, *m.report)
		}
	case ssntp.Inventory:
		r.hear(source)
		err = payload.Handle(f.Payload, func(body payload.Inventory) { r.inventory(source, body, m.came) })
	case ssntp.Ready, ssntp.Full, ssntp.Maintenance:
		r.hear(source)
		err = payload.Handle(f.Payload, func(body payload.NodeStatus) { r.nodeArrived(source, nodeState(f.Operand), body) })
		r.agenda.roomier = true
	case ssntp.Statistics, ssntp.Progress:
		r.hear(source)
	case ssntp.NodeConnected:
		err = payload.Handle(f.Payload, r.nodeConnected)
	case ssntp.NodeDisconnected:
		err = payload.Handle(f.Payload, func(body payload.NodeDisconnected) { r.nodeDisconnected(body, now) })
	case ssntp.ConcentratorState:
		err = payload.Handle(f.Payload, func(body payload.CNCIState) { r.cnciState(source, body) })
	case ssntp.VolumeState:
		r.hear(source)
		err = payload.Handle(f.Payload, func(body payload.VolumeReport) { r.volumeReport(source, body) })
	case ssntp.RequestPaths:
		err = payload.Handle(f.Payload, func(body payload.RequestPaths) { r.resendPaths(source, body) })
	case ssntp.CertificateRequest:
		err = payload.Handle(f.Payload, func(body payload.CertificateRequest) { r.certificateRequest(source, body) })
	case ssntp.Undeliverable:
		err = r.undeliverable(f, now)
	}
	if err != nil {
		r.unreadable(f, err)
	}
}

func nodeState(o ssntp.Operand) cluster.NodeState {
	switch o {
	case ssntp.Full:
		return cluster.NodeFull
	case ssntp.Maintenance:
		return cluster.NodeMaintenance
	}
	return cluster.NodeReady
}

// placed records the nodes that the scheduler chose. Starts follow from the records.
func (r *Reconciler) placed(body payload.Placed) {
	for _, d := range body.Decisions {
		if !cluster.ValidID(d.Node) {
			continue
		}
		r.edits = append(r.edits, edit{cost: 3, apply: func(tx store.Tx) (func(), error) {
			before, err := state.Instances.Get(tx, d.Instance)
			if err != nil || before.State != cluster.Pending || before.Node != "" || before.Generation != d.Generation || before.Desired != cluster.WantActive {
				return nil, nil
			}
			if state.BreaksGroup(tx, before, d.Node) {
				return func() { r.placeElsewhere(d) }, nil
			}
			if name := lackingGrant(tx, before, d.Node); name != "" {
				return func() {
					r.placeElsewhere(d)
					m := r.memory(d.Instance)
					m.refusal = "node " + d.Node + " lacks grant " + name
					m.summary = m.refusal
				}, nil
			}
			// An older scheduler ignores features.
			if why, reported := tooOld(tx, before, d.Node); why != "" && reported {
				return func() {
					r.placeElsewhere(d)
					m := r.memory(d.Instance)
					m.refusal, m.summary = why, why
				}, nil
			}
			if err := state.SerializeGroup(tx, before); err != nil {
				return nil, err
			}
			if bound, err := bindVolumes(tx, before.ID, d.Node); err != nil || !bound {
				return nil, err
			}
			i := before
			i.Node, i.Explanation = d.Node, state.Clip(d.Explanation)
			state.Enter(&i, cluster.Scheduled, "", time.Now().UTC())
			return func() { r.agenda.placed(r.memories[d.Instance]) }, putInstance(tx, before, i)
		}})
	}
}

// placeElsewhere asks for another node. The scheduler knows groups only from what nodes report, so
// it can choose a node that would break one.
func (r *Reconciler) placeElsewhere(d payload.Decision) {
	m := r.memory(d.Instance)
	m.last = command{}
	m.avoid = append(m.avoid, d.Node)
	r.wake(d.Instance)
}

func (r *Reconciler) notPlaced(body payload.PlacementFailure, now time.Time) {
	m := r.memories[body.Instance]
	if m == nil || m.last.action != place || m.last.generation != body.Generation {
		return
	}
	m.last = command{}
	view := r.store.Latest()
	i, _ := state.Instances.Get(view, body.Instance)
	reason := cmp.Or(state.WhyDataIsAway(view, body.Instance), state.WhyGrantsAreAway(view, i), body.Reason, "no node has room for it")
	m.summary = state.Clip(reason)
	if len(m.avoid) > 0 {
		reason += "; the last node said: " + m.refusal
	}
	m.refusal, m.refusedAt, m.permanent, m.avoid = state.Clip(reason), now, body.Permanent, nil
	r.agenda.note(body.Instance, m)
	r.wake(body.Instance)
	if n := r.networks[i.Subnet]; n != nil {
		r.wake(n.scouting.refused(i.ID))
	}
}

// report records what a node says of one instance; came is when the report arrived.
func (r *Reconciler) report(node string, report payload.InstanceReport, came time.Time) {
	r.edits = append(r.edits, edit{cost: reportCost, apply: func(tx store.Tx) (func(), error) {
		if err := r.keep.recordInstance(tx, node, report); err != nil {
			return nil, err
		}
		before, err := state.Instances.Get(tx, report.Instance)
		if before.Node == node && report.State != cluster.Gone && r.node(node).engineDown(before.Kind) {
			// The reported state may be stale while the engine is down, so it is not stored. The
			// report still acknowledges the last command.
			return func() { r.answered(node, report, came) }, nil
		}
		if before.Node != node && inTransit(tx, report.Instance, node) {
			return nil, nil
		}
		if err != nil {
			restored := state.Restored(tx)
			if report.State == cluster.Gone || restored && r.stillInBatch(tx, report.Instance) {
				return nil, nil
			}
			if report.Kind != cluster.KindCNCI {
				if err := distrustStore(tx, node); err != nil {
					return nil, err
				}
			}
			return r.handleUnknown(tx, node, report)
		}
		if report.State == cluster.Gone {
			if err := keepUsed(tx, report, node); err != nil {
				return nil, err
			}
		}
		if before.Node == node && report.Generation == before.Generation && r.shuttingDown(tx, before) {
			grace := before.StopGrace()
			return func() { r.shutdownReport(node, report, grace, came) }, nil
		}
		now, known := time.Now().UTC(), before
		if i := before; i.Node != node && state.Restored(tx) && !awaitsRestore(tx, i) {
			switch r.believe(i, node, report, now) {
			case believed:
				known = adopt(i, node, now)
			case undecided:
				return func() { r.claimants[node] = true; r.inspectAgain(node) }, nil // the other may be dead
			}
		}
		after, verdict := record(known, node, limitRetry(tx, known, report), r.node(node).leaving(), now)
		if report.Generation < known.Generation && report.State != cluster.Gone && supersededByRestore(tx, known, node) {
			verdict = stray // it was placed back on its lost node
		}
		switch verdict {
		case stray:
			return r.handleUnknown(tx, node, report)
		case removed:
			return nil, removeInstance(tx, before)
		case changed:
			noteArchitecture(tx, known, &after)
			entered, reason := after.State, after.Reason // so that after stays on the stack
			if err := errors.Join(putInstance(tx, before, after), followInstance(tx, before, after)); err != nil {
				return nil, err
			}
			if after.Node != "" || !r.node(node).leaving() {
				return func() { r.recorded(node, report, entered, reason, came) }, nil
			}
			released, err := releaseCopies(tx, after.ID)
			return func() {
				r.deleteCopies(node, released)
				r.recorded(node, report, entered, reason, came)
			}, err
		}
		return func() {
			if r.answered(node, report, came); report.Kept != nil {
				r.wake(report.Instance) // it may now recommend undeleting that data
			}
		}, nil
	}})
	r.checkReport(node, report)
}

// stillInBatch reports whether an instance is still in a batch. Only after a restore can a node
// have such an instance. The search is slow: it looks at each instance of each batch.
func (r *Reconciler) stillInBatch(view store.Reader, id string) bool {
	for batch := range state.Batches.All(view) {
		for i := batch.Unfolded; i < batch.Count; i++ {
			if batch.InstanceID(i) == id {
				return true
			}
		}
	}
	return false
}

// recorded updates the memory after a report that changed an instance.
func (r *Reconciler) recorded(node string, report payload.InstanceReport, entered cluster.State, reason string, came time.Time) {
	r.meter.Count(func(n *state.Counters) { n.Reports++ })
	m := r.memory(report.Instance)
	if report.State == cluster.Failed && entered == cluster.Pending {
		m.refusal, m.summary, m.refusedAt = reason, "", noTime
		if !slices.Contains(m.avoid, node) {
			m.avoid = append(m.avoid, node)
		}
	}
	if report.State == cluster.Gone {
		m.last = command{} // so that a new start is sent at once
	}
	r.answered(node, report, came)
}

// answered notes that the node reacts to a command. Only a command without any reaction is sent
// again soon.
func (r *Reconciler) answered(node string, report payload.InstanceReport, came time.Time) {
	m := r.memories[report.Instance]
	if m == nil || m.last.node != node || m.last.generation != report.Generation {
		return
	}
	m.last.tries = min(m.last.tries, 1)
	if m.last.reached(report) {
		m.last.heard = came
	}
}

// deleteOrphan tells a node to delete an instance that it should not have.
func (r *Reconciler) deleteOrphan(node string, report payload.InstanceReport) {
	if report.State == cluster.Deleting {
		return // it would answer with the same report, for as long as a hanging volume delays it
	}
	r.meter.Count(func(n *state.Counters) { n.Orphans++ })
	r.log.Info("a node has an instance that is not its own; it is told to delete it",
		slog.String("node", node), slog.String("instance", report.Instance), slog.String("state", string(report.State)))
	r.order(ssntp.Delete, node, newDelete(r.store.Latest(), node, report.Instance, report.Generation, r.keep))
}

func (r *Reconciler) nodeConnected(body payload.NodeConnected) {
	r.hear(body.Node)
	r.tellRevocationsTo(body.Node)
	r.doubt(body.Node) // the launcher may have restarted without being missed
	r.wakeNode(body.Node, true)
	r.resumeVolumes(r.store.Latest(), body.Node)
	r.nodeArrived(body.Node, "", payload.NodeStatus{Roles: body.Roles})
	r.agenda.roomier = true
}

// nodeDisconnected begins a node's grace period when the scheduler last heard it. That is by
// another clock, so it may shorten the wait by a third at most.
func (r *Reconciler) nodeDisconnected(body payload.NodeDisconnected, now time.Time) {
	var silent time.Duration
	if !body.Time.IsZero() {
		silent = min(max(now.Sub(body.Time), 0), r.timing.NodeGrace/3)
	}
	r.lose(body.Node, now.Add(-silent))
	r.nodeLeft(body.Node)
}

// undeliverable notes that a node or agent is not connected, as the scheduler says. If it is
// connected after all, it is heard of soon.
func (r *Reconciler) undeliverable(f ssntp.Frame, now time.Time) error {
	refusal, err := ssntp.ParseRefusal(f.Payload)
	if err != nil {
		return err
	}
	if id := refusal.Destination.String(); r.nodes[id] != nil {
		r.lose(id, now)
	} else {
		r.missAgent(id, now)
	}
	return nil
}
