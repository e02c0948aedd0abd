package edge

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/cluster/edge/view"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	recallEvery  = 10               // rounds
	recallAtOnce = 8                // addresses, when one a round is too slow
	swapTimeout  = 10 * time.Second // with the dial and a dial-back
	offerTimeout = 2 * time.Second
	// maxAnnouncePause is the longest pause between attempts to reach a silent host or asker.
	maxAnnouncePause = 10 * time.Minute
)

// dialBack is what this member knows about being dialled.
type dialBack struct {
	tested     bool
	undialable bool // by the last test, and nobody has called since
}

type known = view.Known[string, netip.Addr]

var errLeaving = edgeapi.Errorf(cluster.ErrConflict, "this member is leaving the edge; finish with `ciao edge exit`")

// gossip runs the rounds until ctx ends.
func (m *member) gossip(ctx context.Context) {
	gossiped := sync.OnceFunc(func() { close(m.gossiped) })
	if !m.leaving() {
		m.seenAt(m.self) // this member's own address may have changed
		m.book.remember(m.membership.Contacts, len(m.book.read().Members) == 0)
		_, _ = m.refreshRoom(ctx) // without an offer there is no room
		m.recall(ctx, maxRemembered+peer.MaxContacts, gossiped)
	}
	gossiped()
	for round := 1; m.pause(ctx); round++ {
		if !m.leaving() {
			m.round(ctx, round%recallEvery == 0)
		}
	}
}

// pause waits for the next round, and reports whether there is one.
func (m *member) pause(ctx context.Context) bool {
	var pause time.Duration
	m.look(func(time.Duration) { pause = m.view.Pause() })
	return wait.Sleep(ctx, m.scale.Of(pause)) == nil
}

func (m *member) round(ctx context.Context, tenth bool) {
	_, _ = m.refreshRoom(ctx) // without an offer there is no room
	var partner view.Entry[string, netip.Addr]
	m.look(func(now time.Duration) {
		partner, _ = m.view.Partner(now)
		if tenth && m.dialed.undialable {
			m.dialed.tested = false
		}
	})
	recalled := 0
	switch {
	case !slices.ContainsFunc(m.known(), func(k known) bool { return !k.Silent }):
		m.recall(ctx, recallAtOnce, nil)
	case tenth:
		recalled = m.recall(ctx, 1, nil)
	}
	if partner.ID != "" && recalled == 0 {
		_ = m.swap(ctx, peer.Ref{ID: partner.ID, Address: partner.Addr}) // the view has noted a failure
	}
	m.rememberMet(tenth)
}

// recall swaps with up to n stored addresses that the view lacks, and returns how many it tried. It
// calls answered, if set, after each success.
func (m *member) recall(ctx context.Context, n int, answered func()) int {
	inView := m.known()
	stored := slices.Concat(m.book.read().Members, m.membership.Contacts)
	slices.SortFunc(stored, netip.Addr.Compare)
	stored = slices.DeleteFunc(slices.Compact(stored), func(address netip.Addr) bool {
		return address == m.self.Address || slices.ContainsFunc(inView, func(k known) bool { return k.Addr == address })
	})
	rand.Shuffle(len(stored), func(i, j int) { stored[i], stored[j] = stored[j], stored[i] })
	stored = stored[:min(len(stored), n)]
	inParallel(stored, maxRemembered, func(address netip.Addr) {
		if m.swap(ctx, peer.Ref{Address: address}) == nil && answered != nil {
			answered()
		}
	})
	return len(stored)
}

// rememberMet stores the addresses of members that this one has talked to. It stores no hearsay.
func (m *member) rememberMet(replace bool) {
	var met []netip.Addr
	for _, k := range m.known() {
		if k.Met && !k.Undialable {
			met = append(met, k.Addr)
		}
	}
	m.book.remember(met, replace)
}

// swap exchanges entries with a member, or with whichever has the address if the id is empty.
func (m *member) swap(ctx context.Context, with peer.Ref) error {
	reply, err := m.exchange(ctx, with, m.view.Offer)
	m.look(func(now time.Duration) {
		if err == nil {
			m.view.Merge(now, reply)
		} else if ctx.Err() == nil {
			m.view.Failed(now, with.ID)
		}
	})
	return err
}

// exchange is the network's part of a swap. It asks for a dial-back until one has been tried.
func (m *member) exchange(ctx context.Context, with peer.Ref, fill func(time.Duration, *peer.Gossip)) (*peer.Gossip, error) {
	ctx, cancel := m.within(ctx, swapTimeout)
	defer cancel()
	conn, err := m.connect(ctx, with)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	var test bool
	m.look(func(time.Duration) { test = !m.dialed.tested })
	swapped, err := conn.Swap(ctx, m.compose(fill), test)
	if err != nil {
		return nil, err
	}
	if test {
		m.dialedBack(conn.Address, swapped.Undialable)
	}
	m.seenAt(conn.Ref)
	return swapped.Gossip, nil
}

func (m *member) dialedBack(from netip.Addr, failed bool) {
	var news bool
	m.look(func(time.Duration) {
		// Tests run in parallel at the start, and one success is enough.
		failed = failed && (!m.dialed.tested || m.dialed.undialable)
		news = failed && !m.dialed.undialable
		m.dialed = dialBack{tested: true, undialable: failed}
	})
	if news {
		m.logger.Warn("another member cannot dial this one, which therefore hosts nothing for others; check firewalls and NAT", "member", from, "port", edgeapi.Port)
	}
}

// compose returns the first half of a swap.
func (m *member) compose(fill func(time.Duration, *peer.Gossip)) *peer.Gossip {
	out := new(peer.Gossip)
	m.look(func(now time.Duration) {
		fill(now, out)
		out.From.Undialable = out.From.Undialable || m.dialed.undialable
	})
	return out
}

// answerSwap returns the second half of a swap.
func (m *member) answerSwap(ctx context.Context, in *peer.Gossip) (*peer.Gossip, error) {
	if m.leaving() {
		return nil, errors.New("it is leaving the edge")
	}
	if in.Want != (view.Room{}) {
		_, _ = m.refreshRoom(ctx) // without an offer there is no room
	}
	out := new(peer.Gossip)
	m.look(func(now time.Duration) {
		m.view.Answer(now, in, out)
		m.dialed = dialBack{tested: true}
	})
	if !in.From.Undialable {
		m.seenAt(peer.Ref{ID: in.From.ID, Address: in.From.Addr})
		m.book.remember([]netip.Addr{in.From.Addr}, false)
	}
	return out, nil
}

// refreshRoom gives the view what this member has free.
func (m *member) refreshRoom(ctx context.Context) (edgeapi.Offer, error) {
	asking, cancel := m.within(ctx, offerTimeout)
	defer cancel()
	offer, err := m.host.Offer(asking)
	if err != nil {
		offer = edgeapi.Offer{}
	}
	if ctx.Err() == nil { // a caller that hangs up says nothing about the room
		m.look(func(time.Duration) { m.view.SetRoom(view.RoomOf(offer.Free, offer.CPUClass)) })
	}
	return offer, err
}

// announce swaps once with each member that hosts a container of this one or has one here. That
// tells them this member's address, which gossip alone would not in a large edge.
func (m *member) announce(ctx context.Context) {
	select {
	case <-m.gossiped:
	case <-ctx.Done():
	}
	var told sync.Map
	for retries := 0; !m.leaving(); retries++ {
		m.pruneAskers(ctx)
		partners := m.book.read().askers()
		for _, group := range byHost(m.ledger.read().where(func(r record) bool { return !r.HostLeft })) {
			partners = append(partners, group[0].Host)
		}
		partners = slices.DeleteFunc(partners, func(p peer.Ref) bool {
			_, done := told.LoadOrStore(p.ID, true)
			return done || p.ID == m.self.ID
		})
		if len(partners) == 0 {
			return
		}
		inParallel(partners, recallAtOnce, func(p peer.Ref) {
			if m.swap(ctx, p) != nil {
				told.Delete(p.ID)
			}
		})
		if wait.Sleep(ctx, m.scale.Of(wait.Backoff(view.Interval, maxAnnouncePause, retries))) != nil {
			return
		}
	}
}

func (m *member) known() (all []known) {
	m.look(func(now time.Duration) { all = m.view.Members(now, nil) })
	return all
}

// contacts returns addresses for a machine that joins.
func (m *member) contacts() (all []netip.Addr) {
	for _, k := range m.known() {
		if !k.Silent && !k.Undialable {
			all = append(all, k.Addr)
		}
	}
	return all
}

// firstRound waits until a daemon that has just started knows other members, if it can.
func (m *member) firstRound(ctx context.Context) error {
	select {
	case <-m.gossiped:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
