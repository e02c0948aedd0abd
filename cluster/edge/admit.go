package edge

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

// maxAdmissions bounds the placements that this member's Host works on at one time.
const maxAdmissions = 64

// admit places containers on this member, and remembers where their asker is.
func (m *member) admit(ctx context.Context, from peer.Ref, p edgeapi.Placement) error {
	if err := m.admission.Acquire(ctx, 1); err != nil {
		return err
	}
	defer m.admission.Release(1)
	if m.leaving() {
		// This may repeat a placement that was accepted, and a refusal promises that nothing runs.
		for _, c := range p.Containers {
			if err := m.host.Stop(ctx, from.ID, edgeapi.Stop{Placement: p.ID, Name: c.Name}); err != nil {
				return err
			}
		}
		return &edgeapi.Refusal{Reason: "it is leaving the edge"}
	}
	if err := m.host.Place(ctx, from.ID, p); err != nil {
		return err
	}
	if from.ID != m.self.ID {
		if len(m.book.read().Askers) >= maxAskers {
			m.pruneAskers(ctx)
		}
		m.book.change(func(a *addresses) {
			if len(a.Askers) < maxAskers {
				a.Askers[from.ID] = from.Address
			}
		})
	}
	return nil
}

// gossipingHost makes the room that a Stop frees known before the next round.
type gossipingHost struct {
	edgeapi.Host
	m *member
}

func (h gossipingHost) Stop(ctx context.Context, asker string, s edgeapi.Stop) error {
	err := h.Host.Stop(ctx, asker, s)
	if err == nil {
		_, _ = h.m.refreshRoom(ctx) // without an offer there is no room
	}
	return err
}

// pruneAskers forgets the askers that have no containers here any more.
func (m *member) pruneAskers(ctx context.Context) {
	before := m.book.read().Askers
	if len(before) == 0 {
		return
	}
	hosted, err := m.hosted(ctx)
	if err != nil {
		return // they are kept until the next time
	}
	m.book.change(func(a *addresses) {
		maps.DeleteFunc(a.Askers, func(id string, _ netip.Addr) bool {
			return before[id].IsValid() && !slices.ContainsFunc(hosted, func(h edgeapi.Hosted) bool { return h.Asker == id })
		})
	})
}

func (m *member) hosted(ctx context.Context) ([]edgeapi.Hosted, error) {
	ctx, cancel := m.within(ctx, requestTimeout)
	defer cancel()
	return m.host.Hosted(ctx)
}
