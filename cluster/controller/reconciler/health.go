package reconciler

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/balance"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// probes are the instances that a subnet's CNCI checks.
type probes struct {
	wanted   map[string]probed           // by instance
	routed   map[string]routedPorts      // by service
	services map[string]*cluster.Service // of the subnet, by id
	// epoch changes when another CNCI begins to serve. What that one found while it had no paths is
	// void. It is zero until this controller has seen such a change.
	epoch int64
}

type probed struct {
	payload.Probe
	service  string
	revision uint64
	// the last report, because each one repeats all verdicts
	heard   payload.Verdict
	answers []payload.PortAnswer
}

// runOf identifies the present run of an instance's program.
func runOf(i cluster.Instance) string {
	return fmt.Sprintf("%d.%d.%x", i.Generation, i.Restarts, i.Changed.UnixMicro())
}

// observeProbe follows the row of one of the subnet's instances.
func (n *network) observeProbe(i cluster.Instance) {
	before, known := n.probes.wanted[i.ID]
	if (i.State != cluster.Active || !i.Probed()) && !balance.MayServe(i) {
		if known {
			delete(n.probes.wanted, i.ID)
			n.touch()
		}
		return
	}
	p := payload.Probe{Instance: i.ID, Run: runOf(i), Guest: i.Kind == cluster.KindVM, Seed: i.Probe.Status}
	if known && balance.MayServe(i) {
		p.Run = before.Run // so that its CNCI keeps the verdict
	}
	if h := i.Spec.Health.WithDefaults(); h.Port != 0 {
		p.Port, p.Path, p.Headers, p.Retries, p.Paused = h.Port, h.Path, h.Headers, h.Retries, i.Paused
		p.Interval, p.Timeout, p.StartPeriod = time.Duration(h.Interval), time.Duration(h.Timeout), time.Duration(h.StartPeriod)
	}
	before.service, before.revision = i.Service, i.Revision
	n.setProbe(before, p)
}

// setProbe replaces an instance's probe, and adds its routed ports.
func (n *network) setProbe(entry probed, p payload.Probe) {
	if p.Routed = n.probes.routed[entry.service].of(entry.revision); !p.Same(entry.Probe) {
		entry.heard, entry.answers = payload.Verdict{}, nil
		n.touch()
	}
	entry.Probe = p
	n.probes.wanted[p.Instance] = entry
}

func (p probes) list() (all []payload.Probe) {
	for _, id := range slices.Sorted(maps.Keys(p.wanted)) {
		all = append(all, p.wanted[id].Probe)
	}
	return all
}

// sameProbes ignores the seeds, so that a verdict does not cause a new configuration.
func sameProbes(a, b payload.CNCI) bool {
	return a.ProbeEpoch == b.ProbeEpoch && slices.EqualFunc(a.Probes, b.Probes, payload.Probe.Same)
}

const agentTooOld = "its CNCI's version cannot check health; upgrade the network node"

// probeReports records the verdicts of the CNCI that serves a subnet.
func (r *Reconciler) probeReports(n *network, a *agent, body payload.CNCIState) {
	settled := a.flight == nil && a.applied != nil && body.Revision == a.applied.body.Revision
	if body.Probing && settled && !hasProbes(body, a.applied.body.Probes) {
		a.applied = nil // an older agent has stored the configuration without its probes or their headers
		a.outdate()
	}
	if a != n.agent {
		return
	}
	if !body.Probing {
		for id, p := range n.probes.wanted {
			r.probeReport(n, payload.ProbeReport{Instance: id, Run: p.Run, Verdict: payload.Verdict{Status: cluster.HealthStarting, Reason: agentTooOld}})
		}
	} else if n.probes.epoch == 0 || n.probes.epoch == body.ProbeEpoch {
		for _, report := range body.Probes {
			if !body.AsksPorts { // updates must not wait for an upgrade of the network node
				report.Answers = allAnswered(n.probes.wanted[report.Instance].Routed)
			}
			r.probeReport(n, report)
		}
	}
}

// hasProbes reports whether an agent makes the probes that it was sent, as far as its version can.
// Both lists are sorted by instance.
func hasProbes(body payload.CNCIState, sent []payload.Probe) bool {
	return slices.EqualFunc(body.Probes, sent, func(report payload.ProbeReport, p payload.Probe) bool {
		return (report.Headers || len(p.Headers) == 0 || !body.SendsHeaders) && (len(report.Answers) == len(p.Routed) || !body.AsksPorts)
	})
}

func (r *Reconciler) probeReport(n *network, report payload.ProbeReport) {
	p, known := n.probes.wanted[report.Instance]
	if len(p.Headers) > 0 && !report.Headers { // the verdict is about another request
		report.Verdict = payload.Verdict{Status: cluster.HealthStarting, Reason: agentTooOld}
	}
	if !known || p.Run != report.Run || p.heard == report.Verdict && slices.Equal(p.answers, report.Answers) {
		return
	}
	p.heard, p.answers = report.Verdict, report.Answers
	n.probes.wanted[report.Instance] = p
	r.editHealth(report.Instance, func(i *cluster.Instance, now time.Time) {
		if runOf(*i) == report.Run {
			i.Probe, i.Answers = judged(i.Probe, report.Verdict, now), answersOf(*i, p.Routed, report.Answers, now)
		}
	})
}

// checkReport records the verdict in a node's report. It follows the edit of the report itself.
func (r *Reconciler) checkReport(node string, report payload.InstanceReport) {
	if report.Check.Status == "" {
		return
	}
	r.editHealth(report.Instance, func(i *cluster.Instance, now time.Time) {
		if i.Node == node && i.Generation == report.Generation && i.Restarts == report.Restarts && i.ChecksByCommand() {
			i.Check = judged(i.Check, report.Check, now)
		}
	})
}

// judged applies a reported verdict to the recorded one of the same run.
func judged(recorded cluster.Verdict, report payload.Verdict, now time.Time) cluster.Verdict {
	switch report.Status {
	case cluster.HealthPassing, cluster.HealthFailing, cluster.HealthFailed:
	case cluster.HealthStarting:
		// An older agent does not balance either, so another CNCI's verdict must not stand.
		if recorded.Status != "" && recorded.Status != cluster.HealthStarting && report.Reason != agentTooOld {
			return recorded // the checker has lost its state, and knows less
		}
	default:
		return recorded
	}
	if recorded.Status != report.Status {
		recorded = cluster.Verdict{Status: report.Status, Since: now}
	}
	if report.Reason != "" { // a seeded checker has none before its first check
		recorded.Reason, recorded.Cause, recorded.Output = state.Clip(report.Reason), clipCause(report.Cause), state.Clip(report.Output)
	}
	return recorded
}

// editHealth changes the verdicts of an active instance, and writes only if they differ.
func (r *Reconciler) editHealth(id string, change func(*cluster.Instance, time.Time)) {
	r.edits = append(r.edits, edit{cost: 2, apply: func(tx store.Tx) (func(), error) {
		before, err := state.Instances.Get(tx, id)
		if err != nil || before.State != cluster.Active {
			return nil, nil
		}
		after, now := before, time.Now().UTC()
		if change(&after, now); after.Probe == before.Probe && after.Check == before.Check && slices.Equal(after.Answers, before.Answers) {
			return nil, nil
		}
		event, flaps := r.memory(id).flaps.admit(healthEvent(before, after), now)
		return func() { r.memory(id).flaps = flaps }, errors.Join(state.PutEvent(tx, event), state.Instances.Put(tx, after))
	}})
}

// healthEvent is the event of an instance that begins to fail its checks, or recovers. It never
// quotes the program.
func healthEvent(before, i cluster.Instance) cluster.Event {
	fails := func(i cluster.Instance) bool { return i.Probe.Fails() || i.Check.Fails() }
	switch {
	case i.Desired != cluster.WantActive:
	case fails(i) && !fails(before):
		return state.InstanceEvent(i, cluster.Warning, "Unready", fmt.Sprintf("Instance %s is not ready: %s.", i.Name, i.Unready()))
	case fails(before) && i.Ready():
		return state.InstanceEvent(i, cluster.Info, "Ready", fmt.Sprintf("Instance %s passes its health check and is ready.", i.Name))
	}
	return cluster.Event{}
}

// An instance gets at most maxFlaps events about its readiness in flapWindow.
const (
	maxFlaps   = 6
	flapWindow = 30 * time.Minute
)

// flaps counts an instance's recent events about its readiness.
type flaps struct {
	since time.Time
	count int
}

// admit returns the event to record, if any, and the new count.
func (f flaps) admit(event cluster.Event, now time.Time) (cluster.Event, flaps) {
	if event.Reason == "" {
		return event, f
	}
	if now.Sub(f.since) >= flapWindow {
		f = flaps{since: now}
	}
	if f.count++; f.count > maxFlaps {
		return cluster.Event{}, f
	}
	if f.count == maxFlaps {
		event.Message += " Its readiness is flapping; further changes get no event until " + f.since.Add(flapWindow).Format("15:04 MST.")
	}
	return event, f
}
