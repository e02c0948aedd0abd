package edge

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

// link is an open connection to a host, which may be this member.
type link interface {
	edgeapi.Host
	PlaceAndSwap(context.Context, edgeapi.Placement, *peer.Gossip) (*peer.Gossip, error)
	Close()
}

type localLink struct {
	edgeapi.Host
	m *member
}

func (l localLink) PlaceAndSwap(ctx context.Context, p edgeapi.Placement, _ *peer.Gossip) (*peer.Gossip, error) {
	return nil, l.m.admit(ctx, l.m.self, p)
}

func (localLink) Close() {}

// open connects to the member with an id, and returns the address at which it answered. After an
// error, nothing was sent.
func (m *member) open(ctx context.Context, to peer.Ref) (link, netip.Addr, error) {
	if to.ID == m.self.ID {
		return localLink{gossipingHost{m.host, m}, m}, m.self.Address, nil
	}
	conn, err := m.connect(ctx, to)
	if err != nil {
		return nil, to.Address, err
	}
	return conn, conn.Address, nil
}

// connect also tries the address that gossip has for the member. Hearsay is safe here, because the
// handshake checks the id.
func (m *member) connect(ctx context.Context, to peer.Ref) (*peer.Conn, error) {
	conn, err := m.dialer.Open(ctx, to)
	if err == nil {
		return conn, nil
	}
	for _, known := range m.known() {
		if known.ID == to.ID && known.Addr != to.Address {
			if conn, err := m.dialer.Open(ctx, peer.Ref{ID: to.ID, Address: known.Addr}); err == nil {
				m.seenAt(conn.Ref)
				return conn, nil
			}
		}
	}
	return nil, err
}

// seenAt updates the stored addresses of a member that has been authenticated at an address.
func (m *member) seenAt(at peer.Ref) {
	m.reach.Heard(at)
	m.roster.note(at)
	moved := func(r record) bool { return r.Host.ID == at.ID && r.Host != at }
	if slices.ContainsFunc(m.ledger.read().Containers, moved) {
		m.ledger.note(func(rs *records) { rs.edit(moved, func(r *record) { r.Host = at }) })
	}
	if before, asks := m.book.read().Askers[at.ID]; asks && before != at.Address {
		m.book.change(func(a *addresses) { a.Askers[at.ID] = at.Address })
	}
}

// byHost groups records by their hosts, and keeps their order. HostLeft is the same within a group.
func byHost(all []record) (groups [][]record) {
	type host struct {
		id   string
		left bool
	}
	index := map[host]int{}
	for _, r := range all {
		key := host{r.Host.ID, r.HostLeft}
		if _, found := index[key]; !found {
			index[key], groups = len(groups), append(groups, nil)
		}
		groups[index[key]] = append(groups[index[key]], r)
	}
	return groups
}

// requestTimeout bounds a call to this member's own Host, as package peer does for the others.
const requestTimeout = 30 * time.Second
