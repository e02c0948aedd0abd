package launcher

import (
	"cmp"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// receive takes a frame from the cluster and hands it on. It never waits for the work.
func (l *Launcher) receive(f ssntp.Frame) {
	if f.Trace != nil {
		l.logger.Debug("traced frame", "operand", f.Operand, "source", f.Source, "trace", f.Trace)
		l.outbox.traced(traceOf(f))
	}
	var err error
	switch f.Operand {
	case ssntp.Start:
		err = payload.Handle(f.Payload, l.start)
	case ssntp.Stop:
		err = payload.Handle(f.Payload, func(s payload.Stop) {
			l.command(s.Instance, command{want: cluster.WantStopped, generation: s.Generation, grace: time.Duration(s.Grace)})
		})
	case ssntp.Delete:
		err = payload.Handle(f.Payload, func(d payload.Delete) {
			l.command(d.Instance, command{want: cluster.WantDeleted, generation: d.Generation, removal: d})
		})
	case ssntp.Evacuate:
		err = l.setMaintenance(true)
	case ssntp.Restore:
		err = l.setMaintenance(false)
	case ssntp.Configure:
		// the part for CNCIs does not concern a launcher
		err = payload.Handle(f.Payload, func(c payload.Configure) {
			if c.Controllers != nil && l.config.Controllers != nil {
				l.config.Controllers(*c.Controllers)
			}
			if c.Mesh != nil && l.config.Mesh != nil {
				l.config.Mesh.Take(*c.Mesh)
			}
			if c.Rotate && l.config.Rotate != nil {
				l.config.Rotate()
			}
			l.updateSubnets(c.Subnets)
		})
	case ssntp.Certificate:
		err = payload.Handle(f.Payload, l.link.answered)
	case ssntp.Volume:
		err = payload.Handle(f.Payload, l.orderVolume)
	case ssntp.OpenStream:
		err = payload.Handle(f.Payload, l.openStream)
	case ssntp.Revoke:
		err = payload.Handle(f.Payload, l.revoke)
	case ssntp.RequestInventory:
		if len(f.Payload) > 0 { // older controllers send none
			err = payload.Handle(f.Payload, func(r payload.RequestInventory) {
				l.noteController(r.Controller)
				l.statsInterval.Store(int64(r.SampleEvery))
			})
		}
		l.outbox.requested(f.Source)
	case ssntp.Undeliverable:
		l.logger.Debug("no controller received a report", "source", f.Source)
	default:
		l.logger.Warn("unknown frame; is its sender newer than this launcher?", "operand", f.Operand, "source", f.Source)
	}
	if err != nil {
		l.logger.Warn("frame dropped", "operand", f.Operand, "source", f.Source, "error", err)
	}
}

// traceOf is a frame's trace as the controller gets it.
func traceOf(f ssntp.Frame) payload.Trace {
	way := payload.Trace{Operand: uint16(f.Operand), TraceID: f.Trace.TraceID, ParentID: f.Trace.ParentID}
	for _, hop := range f.Trace.Hops {
		one := payload.Hop{ID: hop.Node, Received: hop.Received.UnixNano()}
		if !hop.Sent.IsZero() {
			one.Sent = hop.Sent.UnixNano()
		}
		way.Hops = append(way.Hops, one)
	}
	return way
}

// start handles a Start. It admits or refuses the instance at once, so that starts that arrive
// together cannot take the same room.
func (l *Launcher) start(s payload.Start) {
	if !cluster.ValidID(s.Instance) {
		l.logger.Warn("start dropped: the instance's id is not a UUID", "instance", bounded(s.Instance))
		return
	}
	l.noteController(s.SecretsAt)
	// a start without a valid attachment is refused below
	if checkAttachment(&s) == nil && !l.takePaths(&s) {
		return // the controller sends it again with the missing paths
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	moved := l.land(s.Instance)
	if l.newcomers[s.Instance] != nil || l.departures[s.Instance] != nil && l.owners[s.Instance] == nil {
		return // a move has its data; the controller repeats the start
	}
	o := l.owners[s.Instance]
	if o == nil && l.tombstones.covers(s.Instance, s.Generation) {
		l.reportGone(s.Instance, s.Generation)
		return
	}
	if o == nil && l.maintenance && !moved && !l.config.mayHaveMovedHere(&s) && !l.config.hasDataOf(&s) {
		// A refusal would fail an instance that may be able to run nowhere else. The controller
		// repeats the start after the maintenance, or moves the instance.
		l.reportGone(s.Instance, s.Generation)
		return
	}
	refused := l.admit(&s)
	report := startingReport(&s, refused)
	switch {
	case o == nil && refused != nil:
		l.outbox.report(report) // nothing is recorded, because the same start may be tried again
		return
	case o == nil:
		o = l.newOwner(record{ID: s.Instance, Kind: s.Kind, Tenant: s.Tenant})
		o.machine.carrier.Condition = absent
		l.report(o, report)
		l.outbox.report(report)
		l.run(o)
	case refused == nil && o.reported.Generation < s.Generation:
		held := o.reported
		held.Resources, held.Spread = s.Spec.Requirements.Resources(), cmp.Or(s.Spec.Requirements.Spread, s.Peers)
		l.report(o, held)
	}
	o.box.put(event{command: command{want: cluster.WantActive, generation: s.Generation, start: &s, refused: refused}})
}

// takePaths takes the paths of a start. It returns false if they do not suffice, and asks for more.
func (l *Launcher) takePaths(s *payload.Start) bool {
	if !l.updateSubnets([]payload.SubnetPaths{s.Network.Subnet}) {
		return false
	}
	known := l.fabric.knowsGroupsOf(s)
	if !known {
		l.outbox.missingPaths([]string{s.Network.Subnet.ID})
	}
	return known
}

// command stops or deletes an instance. One that is not here is reported gone.
func (l *Launcher) command(instance string, w command) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.land(instance)
	if o := l.owners[instance]; o != nil {
		o.box.put(event{command: w})
		return
	}
	if w.want == cluster.WantDeleted && cluster.ValidID(instance) {
		l.tombstones.add(instance, w.generation, nil)
		if len(w.removal.Volumes) > 0 && l.config.Restored != nil {
			l.fillAndDiscard(w.removal)
			return
		}
		l.mu.Unlock()
		err := l.discardWaiting(w.removal) // commands arrive one at a time, so no start overtakes it
		l.mu.Lock()
		if err != nil {
			l.logger.Error("cannot delete the restored data of an instance; retrying", "instance", instance, "error", err)
			return // the controller repeats the command
		}
	}
	l.reportGone(instance, w.generation)
}

// revoke takes a list of revoked certificates. Connections to a scheduler or controller on the list
// end at the next check.
func (l *Launcher) revoke(body payload.Revoke) {
	if l.config.Revocations == nil {
		return
	}
	if err := l.config.Revocations.Take(body.List); err != nil {
		l.logger.Error("cannot store the list of revoked certificates", "error", err)
	}
}

// reportGone reports an instance that is not here, with the volumes that it may have left. l.mu is
// held.
func (l *Launcher) reportGone(instance string, generation uint64) {
	l.outbox.report(payload.InstanceReport{
		Instance:   instance,
		Generation: generation,
		State:      cluster.Gone,
		Volumes:    l.tombstones.byInstance[instance].volumes,
		Kept:       l.keptOf(instance),
	})
}

// startingReport tells the controller at once whether its start was accepted.
func startingReport(s *payload.Start, refused *refusal) payload.InstanceReport {
	report := payload.InstanceReport{
		Instance: s.Instance, Generation: s.Generation, Tenant: s.Tenant, Kind: s.Kind,
		State: cluster.Starting, Resources: s.Spec.Requirements.Resources(), Spread: cmp.Or(s.Spec.Requirements.Spread, s.Peers),
	}
	if refused != nil {
		report.State, report.Reason, report.Retry = cluster.Failed, refused.reason, refused.retry
		report.Resources, report.Spread = cluster.Resources{}, ""
	}
	return report
}
