package etcdembed

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/internal/wait"
)

// condition is the status that a member reports to its peers. It bypasses the store, because it
// matters most when the store cannot be written.
//
// Full and Defragmenting also exclude each other's actions: a member sets its flag first, and acts
// only if a later probe finds that flag unset on the others. Of two that try at once, at least one
// sees the other's flag.
type condition struct {
	ID      uint64 `json:"id"`
	Name    string `json:"name"`
	Applied uint64 `json:"applied"` // index in the raft log
	// Full means that its disk is nearly full. Then it either stops, or sets Refusal.
	Full bool `json:"full,omitempty"`
	// Refusal is why all members must refuse ordinary writes; with Exhausted, all writes.
	Refusal   string `json:"refusal,omitempty"`
	Exhausted bool   `json:"exhausted,omitempty"`
	// Tight means that its database needs a compaction, and Bloated that the file needs rewriting.
	Tight         bool `json:"tight,omitempty"`
	Bloated       bool `json:"bloated,omitempty"`
	Defragmenting bool `json:"defragmenting,omitempty"`
	// Judges is false for members of earlier releases, which report neither Disk nor Missed.
	Judges bool `json:"judges,omitempty"`
	Disk   Disk `json:"disk,omitzero"`
	// Missed scores its recent unanswered probes, by member. The map is replaced, never changed.
	Missed map[uint64]int `json:"missed,omitempty"`
}

// fitter reports whether c would make a better leader than other.
func (c condition) fitter(other condition) bool {
	if c.busy() != other.busy() {
		return other.busy()
	}
	return c.Applied > other.Applied
}

func (c condition) busy() bool { return c.Full || c.Defragmenting || c.Disk.sick() }

// sighting is another member's last answer.
type sighting struct {
	condition
	at time.Time
}

func (m *member) condition() condition {
	m.mu.Lock()
	c := m.own
	m.mu.Unlock()
	c.ID, c.Name, c.Applied = m.ID(), m.peers.Name, m.raft().AppliedIndex()
	c.Full, c.Judges = c.Full || m.room.full() != nil, true
	return c
}

func (m *member) publish(edit func(*condition)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	edit(&m.own)
}

// probe returns the conditions of this member and of all that answer now.
func (m *member) probe(ctx context.Context) map[uint64]condition {
	up := map[uint64]condition{m.ID(): m.condition()}
	var asking sync.WaitGroup
	for _, other := range m.known() {
		if other.ID == m.ID() || other.Address == "" {
			continue
		}
		asking.Go(func() {
			var c condition
			if m.ask(ctx, other.Address, conditionPath, &c) != nil || c.ID != other.ID {
				return
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			up[c.ID], m.others[c.ID] = c, sighting{c, time.Now()}
		})
	}
	asking.Wait()
	return up
}

// watchOthers keeps the sightings up to date. One missed answer does not make a member unreached.
func (m *member) watchOthers() {
	var missed map[uint64]int
	for {
		began, voters, before := time.Now(), m.voters(), missed
		up := m.probe(m.ctx)
		missed = map[uint64]int{}
		for _, id := range voters {
			if _, answered := up[id]; !answered {
				missed[id] = min(before[id]+missWeight, maxMissed)
			} else if before[id] > 1 {
				missed[id] = before[id] - 1
			}
		}
		m.mu.Lock()
		m.own.Missed = missed
		maps.DeleteFunc(m.others, func(_ uint64, s sighting) bool { return began.Sub(s.at) > m.election })
		m.mu.Unlock()
		if wait.Sleep(m.ctx, m.election/2) != nil {
			return
		}
	}
}

// Unreached returns the ids of the members that have not answered this one in the last seconds. It
// needs no quorum, and does not wait.
func (s *Server) Unreached(context.Context) (ids []uint64) {
	m := s.member
	if m == nil {
		return nil
	}
	members := s.known()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range members {
		if _, seen := m.others[other.ID]; !seen && other.ID != s.ID() {
			ids = append(ids, other.ID)
		}
	}
	return ids
}
