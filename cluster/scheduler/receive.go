package scheduler

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// Receive implements ssntp.Owner. It drops an unreadable body with a warning, because only its
// sender is broken.
func (s *Scheduler) Receive(_ context.Context, f ssntp.Frame) {
	var err error
	switch f.Operand {
	case ssntp.Place:
		err = receive(f, s.place)
	case ssntp.Explain:
		err = receive(f, s.explain)
	case ssntp.Revoke:
		err = receive(f, s.revoke)
	case ssntp.Inventory:
		err = receive(f, s.inventory)
	case ssntp.InstanceState:
		err = receive(f, s.report)
	case ssntp.Statistics:
		err = receive(f, s.statistics)
	case ssntp.Ready:
		err = receive(f, s.status(cluster.NodeReady))
	case ssntp.Full:
		err = receive(f, s.status(cluster.NodeFull))
	case ssntp.Maintenance:
		err = receive(f, s.status(cluster.NodeMaintenance))
	}
	if err != nil {
		s.logger.Warn("frame dropped", "operand", f.Operand, "source", f.Source, "error", err)
	}
}

func receive[T any](f ssntp.Frame, handle func(source ssntp.ID, body T)) error {
	return payload.Handle(f.Payload, func(body T) { handle(f.Source, body) })
}

// revoke takes a list of revoked certificates and disconnects the peers on it.
func (s *Scheduler) revoke(_ ssntp.ID, body payload.Revoke) {
	if s.revoked == nil {
		return
	}
	if err := s.revoked.Take(body.List); err != nil {
		s.logger.Error("cannot store the list of revoked certificates", "error", err)
	}
	s.Reconsider()
}

// place decides all requests of a frame together, so that few frames carry the answers.
func (s *Scheduler) place(controller ssntp.ID, body payload.Place) {
	placed, failures := s.decide(body.Requests)
	for len(placed) > 0 {
		part := placed[:min(len(placed), maxDecisions)]
		placed = placed[len(part):]
		s.send(controller, ssntp.Placed, payload.Placed{Decisions: part})
	}
	for _, failure := range failures {
		s.send(controller, ssntp.PlacementFailure, failure)
	}
}

// maxDecisions bounds a Placed frame: a decision takes less than half a KiB.
const maxDecisions = 1024

func (s *Scheduler) decide(requests []payload.PlacementRequest) ([]payload.Decision, []*payload.PlacementFailure) {
	var placed []payload.Decision
	var failures []*payload.PlacementFailure
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, request := range requests {
		decision, failure := s.cluster.Place(request, now)
		if failure != nil {
			failures = append(failures, failure)
			continue
		}
		placed = append(placed, decision)
	}
	s.placed += uint64(len(placed))
	s.refused += uint64(len(failures))
	return placed, failures
}

func (s *Scheduler) report(node ssntp.ID, report payload.InstanceReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster.Report(node.String(), report)
}

// nodeLoad is the part of payload.Statistics that placement needs. Skipping the instances is much
// faster than decoding them.
type nodeLoad struct {
	Sample struct {
		Load   float64        `json:"load"`
		CPUs   int            `json:"cpus"`
		Memory cluster.Amount `json:"memory"`
	} `cbor:"1,keyasint"`
}

func (s *Scheduler) statistics(node ssntp.ID, body nodeLoad) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sample := body.Sample
	s.cluster.Sample(node.String(), cluster.NodeStatistics{Load: sample.Load, CPUs: sample.CPUs, Memory: sample.Memory}, time.Now())
}

func (s *Scheduler) status(state cluster.NodeState) func(ssntp.ID, payload.NodeStatus) {
	return func(node ssntp.ID, status payload.NodeStatus) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cluster.Status(node.String(), state, status)
	}
}
