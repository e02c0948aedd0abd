package etcdembed

import (
	"slices"

	"github.com/ciaocloud/ciao/internal/wait"
)

// Raft keeps a leader for as long as it reaches a majority, even if its disk delays every write or
// one member cannot reach it. So the leader hands over to a member that has neither fault.

const (
	// An unanswered probe adds missWeight to a member's score, up to maxMissed, and an answer
	// subtracts one. So a lossy link keeps a score, and a restart is soon forgotten.
	missWeight = 3
	maxMissed  = 3 * missWeight
	// sureMissed is too much to be chance, or a restart that two members saw at different times.
	sureMissed = 2*missWeight + 1
	// handOverPause follows each attempt to hand over, in election timeouts.
	handOverPause = 10
)

// outdoes reports whether c would be a better leader than own: it is worse in no respect, and free
// of a fault that own has. The relation is never mutual, and a fault that both see, such as a dead
// third member, does not count. With sure, own's fault must have lasted.
func (c condition) outdoes(own condition, voters []uint64, sure bool) bool {
	if !c.Judges || c.Disk.Suspect || c.busy() {
		return false
	}
	better, enough := own.Disk.Suspect, 1
	if sure {
		better, enough = own.Disk.sick(), sureMissed
	}
	for _, id := range voters {
		mine, its := own.Missed[id], c.Missed[id]
		if its > 0 && mine == 0 || id == c.ID && mine > 0 {
			return false
		}
		better = better || mine >= enough && its == 0
	}
	return better
}

// Fitter returns the voters that would be better leaders than this member, because its disk or one
// of its connections has a fault that theirs do not. With sure, that fault must have lasted for
// several seconds. Fitter needs no quorum, and does not wait.
func (s *Server) Fitter(sure bool) (ids []uint64) {
	m := s.member
	if m == nil {
		return nil
	}
	voters := s.voters()
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, other := range m.others {
		if slices.Contains(voters, id) && other.outdoes(m.own, voters, sure) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Leads reports whether this member is the leader of raft.
func (s *Server) Leads() bool { return s.member != nil && s.Err() == nil && s.member.leads() }

// yield hands the raft leadership to a fitter member whenever there is one.
func (m *member) yield() {
	for wait.Sleep(m.ctx, m.election) == nil {
		if !m.leads() {
			continue
		}
		if fitter := m.Fitter(true); len(fitter) > 0 {
			ctx, cancel := m.attempt(m.ctx)
			err := m.transfer(ctx, m.ID(), fitter[0])
			cancel()
			if err != nil {
				m.config.Log.Warn("etcd: cannot hand over to a fitter member", "error", err)
			} else {
				m.config.Log.Info("etcd: finished handing over to a member with a better disk or better connections")
			}
			_ = wait.Sleep(m.ctx, handOverPause*m.election) // the loop notices the end
		}
	}
}
