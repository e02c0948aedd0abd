package edge

import (
	"context"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/cluster/edge/view"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// silentFor is how long a member of a small edge stays listed after the last contact.
const silentFor = 24 * time.Hour

// roster remembers up to view.Size members that this one has talked to, because the view drops
// silent ones after minutes. The zero value is ready.
type roster struct {
	mu   sync.Mutex
	seen map[string]sighting // by id
}

type sighting struct {
	address netip.Addr
	at      time.Time
}

func (r *roster) note(member peer.Ref) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen == nil {
		r.seen = map[string]sighting{}
	}
	maps.DeleteFunc(r.seen, func(_ string, s sighting) bool { return time.Since(s.at) > silentFor })
	if _, known := r.seen[member.ID]; known || len(r.seen) < view.Size {
		r.seen[member.ID] = sighting{member.Address, time.Now()}
	}
}

func (r *roster) forget(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.seen, id)
}

func (r *roster) read() map[string]sighting {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.seen)
}

// membersRequest asks for the list of members.
type membersRequest struct {
	// Probe calls each member first, and also lists silent ones that have dropped out of the view.
	Probe bool `json:"probe,omitempty"`
}

// members returns this member, and then the others by address.
func (m *member) members(ctx context.Context, request membersRequest) ([]edgeapi.Member, error) {
	if err := m.firstRound(ctx); err != nil {
		return nil, err
	}
	_, _ = m.refreshRoom(ctx) // without an offer there is no room
	others := map[string]edgeapi.Member{}
	if request.Probe && !m.leaving() {
		others = m.probe(ctx)
	}
	for _, k := range m.known() {
		if silent, failed := others[k.ID]; failed && silent.Address == k.Addr {
			k.Silent = true
		}
		others[k.ID] = m.describeMember(k)
	}
	self := m.compose(func(now time.Duration, out *peer.Gossip) { out.From = m.view.Self(now) }).From
	sorted := sorting.Sorted(maps.Values(others), func(a, b edgeapi.Member) int { return a.Address.Compare(b.Address) })
	own := m.describeMember(known{Entry: self})
	if disk, err := statefile.ReadJSON[edgeapi.Disk](filepath.Join(m.dir, edgeapi.DiskUseFile)); err == nil {
		own.Disk = &disk
	}
	return slices.Insert(sorted, 0, own), ctx.Err()
}

func (m *member) describeMember(k known) edgeapi.Member {
	return edgeapi.Member{
		ID:          k.ID,
		Address:     k.Addr,
		Free:        k.Room.Resources(),
		CPUClass:    k.Room.Class(),
		Age:         cluster.Duration(m.scale.Of(time.Duration(k.AgeMillis) * time.Millisecond)),
		Self:        k.ID == m.self.ID,
		Unreachable: k.Silent || k.Undialable,
		Silent:      k.Silent && !k.Undialable,
	}
}

// probe gossips with the members in the view, with this member's hosts and, in a small edge, with
// the members in the roster. It returns those that did not answer, by id.
func (m *member) probe(ctx context.Context) map[string]edgeapi.Member {
	inView, seen := m.known(), m.roster.read()
	targets := map[string]netip.Addr{}
	for id, s := range seen {
		if len(inView) < view.Size && time.Since(s.at) <= silentFor {
			targets[id] = s.address
		}
	}
	hosts, _ := m.hosts()
	for _, host := range hosts {
		targets[host.ID] = host.Address
	}
	for _, k := range inView {
		if targets[k.ID] = k.Addr; k.Undialable {
			delete(targets, k.ID)
		}
	}
	delete(targets, m.self.ID)
	var mu sync.Mutex
	silent := map[string]edgeapi.Member{}
	inParallel(slices.Collect(maps.Keys(targets)), 4*hostsAtOnce, func(id string) {
		if m.swap(ctx, peer.Ref{ID: id, Address: targets[id]}) == nil {
			return
		}
		other := edgeapi.Member{ID: id, Address: targets[id], Unreachable: true, Silent: true}
		if s, met := seen[id]; met {
			other.Age = cluster.Duration(time.Since(s.at))
		}
		mu.Lock()
		defer mu.Unlock()
		silent[id] = other
	})
	return silent
}
