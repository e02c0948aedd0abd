package reconciler

import (
	"time"

	"github.com/ciaocloud/ciao/internal/fair"
)

const (
	// perRound bounds the instances, and the volumes, of one tenant that a round decides. That also
	// bounds the tenant's edits and orders, and the answers to those, so the other queues stay
	// short.
	perRound = 128
	// retriesPerRound is the number of a tenant's refused instances that are retried at once when a
	// node may have more room. If one of them is placed, the next ones follow.
	retriesPerRound = 16
	// refusedPerPause is the number of a tenant's refused instances that are retried per
	// Timing.PlaceAgain.
	refusedPerPause = 256
)

// agenda holds the work of the next rounds. Tenants take turns.
type agenda struct {
	instances fair.Queue[string] // to decide
	volumes   fair.Queue[string] // that may need an order
	refused   fair.Queue[string] // instances that found no node
	staying   map[string]bool    // instances on an evacuated node that found no other
	roomier   bool               // a node may have more room than before
}

func (a *agenda) empty() bool { return a.instances.Len() == 0 && a.volumes.Len() == 0 }

// note records whether an instance waits for room.
func (a *agenda) note(id string, m *memory) {
	if delete(a.staying, id); m.stays {
		a.staying[id] = true
	}
	if m.refusal != "" && !m.permanent {
		a.refused.Add(m.tenant, id)
	} else {
		a.refused.Remove(id)
	}
}

// placed notes that an instance has got a node. If it was refused before, others may fit now, too.
func (a *agenda) placed(m *memory) {
	a.roomier = a.roomier || m != nil && m.refusal != ""
}

func (a *agenda) forget(id string) {
	delete(a.staying, id)
	a.refused.Remove(id)
	a.instances.Remove(id)
}

// retry requeues unplaced instances if a node may have gained free capacity.
func (a *agenda) retry(memories map[string]*memory) {
	if !a.roomier {
		return
	}
	a.roomier = false
	for _, id := range a.refused.Take(retriesPerRound) {
		memories[id].refusedAt = time.Time{}
		a.instances.Add(memories[id].tenant, id)
	}
	for id := range a.staying {
		a.instances.Add(memories[id].tenant, id)
	}
}
