package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/cluster/edge/view"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// search looks for the host of one group.
type search struct {
	*run
	group   group
	steps   *view.Search[string, netip.Addr]
	reasons map[netip.Addr]string // why each member did not take it
	refused int
	invalid int // refusals that every member would give
}

// errNext means that a member certainly does not run the group, so the next one can be asked.
var errNext = errors.New("try the next member")

// place finds a host that accepts a group, preferably none of the earlier ones.
func (r *run) place(ctx context.Context, g group, earlier []placed) (placed, error) {
	request := view.Request[string]{Need: g.need()}
	for _, p := range earlier {
		request.Avoid = append(request.Avoid, p.host.ID)
	}
	if r.distinct {
		request.Avoid, request.Exclude = nil, request.Avoid
	}
	s := &search{run: r, group: g, reasons: map[netip.Addr]string{}}
	r.look(func(now time.Duration) { s.steps = r.view.Search(now, request) })
	s.refresh(ctx)
	for waited := false; ctx.Err() == nil; {
		var step view.Step[string, netip.Addr]
		r.look(func(now time.Duration) { step = s.steps.Next(now) })
		member := peer.Ref{ID: step.Member.ID, Address: step.Member.Addr}
		switch {
		case step.Action == view.Local || step.Action == view.Place:
			if p, err := s.ask(ctx, member); !errors.Is(err, errNext) {
				return p, err
			}
		case step.Action == view.Query:
			s.query(ctx, member)
		case s.refused > 0 && s.invalid == s.refused: // waiting cannot help
			return placed{}, edgeapi.Errorf(cluster.ErrInvalid, "%s was refused by %s", g, s.explain())
		case step.Action == view.Wait:
			if !waited {
				r.say(g, "no member has taken it yet; trying for %s", r.scale.Of(view.Patience))
			}
			waited = true
			s.wait(ctx, step.Delay)
		default:
			return placed{}, s.noRoom(request)
		}
	}
	return placed{}, context.Cause(ctx)
}

func (s *search) refresh(ctx context.Context) {
	if _, err := s.refreshRoom(ctx); err != nil {
		s.reasons[s.self.Address] = err.Error()
	}
}

// wait uses a pause to look for members that have dropped out of the view.
func (s *search) wait(ctx context.Context, delay time.Duration) {
	pause, cancel := s.within(ctx, delay)
	defer cancel()
	s.recall(pause, recallAtOnce, nil)
	<-pause.Done()
	s.refresh(ctx)
}

func (s *search) query(ctx context.Context, member peer.Ref) {
	reply, err := s.exchange(ctx, member, s.steps.Offer)
	if err != nil {
		s.unreachable(ctx, member, err)
		return
	}
	s.look(func(now time.Duration) { s.steps.Answered(now, reply) })
}

func (s *search) unreachable(ctx context.Context, member peer.Ref, err error) {
	if ctx.Err() == nil {
		s.reasons[member.Address] = err.Error()
		s.look(s.steps.Failed)
	}
}

// ask offers the group to one member. It returns errNext only if the request was never sent, or
// was refused. In every other case the records stay, until the host has confirmed a Stop.
func (s *search) ask(ctx context.Context, member peer.Ref) (placed, error) {
	host, address, err := s.open(ctx, member)
	if err != nil {
		s.unreachable(ctx, member, err)
		return placed{}, errNext
	}
	defer host.Close()
	// Hosts rely on the order of version 7 to summarize old refusals.
	p := placed{s.group, uuid.Must(uuid.NewV7()).String(), peer.Ref{ID: member.ID, Address: address}}
	if err := s.ledger.commit(func(rs *records) { rs.Containers = append(rs.Containers, s.recordsOf(p)...) }); err != nil {
		return placed{}, err
	}
	reply, refusal, err := s.send(ctx, host, p)
	if err != nil {
		if ctx.Err() == nil {
			s.look(s.steps.Failed)
		}
		return placed{}, err
	}
	if member.ID != s.self.ID {
		s.look(func(now time.Duration) {
			if refusal == nil {
				s.steps.Accepted(now, reply)
			} else {
				s.steps.Refused(now, reply)
			}
		})
	}
	if refusal == nil {
		return p, nil
	}
	s.ledger.note(func(rs *records) { rs.remove(func(r record) bool { return r.Placement == p.id }) })
	s.reasons[address] = refusal.Reason
	if s.refused++; refusal.Invalid {
		s.invalid++
	}
	return placed{}, errNext
}

// send returns the host's decision, and repeats the placement until there is one.
func (s *search) send(ctx context.Context, host link, p placed) (reply *peer.Gossip, refusal *edgeapi.Refusal, err error) {
	attempt := func(ctx context.Context, host link) (err error) {
		reply, err = host.PlaceAndSwap(ctx, edgeapi.Placement{ID: p.id, Containers: p.group}, s.compose(s.steps.Offer))
		if errors.As(err, &refusal) {
			return nil
		}
		return err
	}
	first, cancel := s.within(ctx, requestTimeout)
	defer cancel()
	switch err = attempt(first, host); {
	case errors.Is(err, peer.ErrBusy): // final only because no earlier attempt can still arrive
		return nil, &edgeapi.Refusal{Reason: "it is busy"}, nil
	case err != nil:
		err = s.insist(ctx, p, attempt)
	}
	return reply, refusal, err
}

func (s *search) recordsOf(p placed) (all []record) {
	for _, c := range p.group {
		all = append(all, record{
			Name:      c.Name,
			Placement: p.id,
			Container: c.Name,
			Host:      p.host,
			Image:     c.Image,
			Created:   s.created,
			Publishes: len(c.Ports) > 0,
			Tentative: true,
		})
	}
	return all
}

// explain lists the members' reasons.
func (s *search) explain() string {
	var reasons []string
	for _, address := range slices.SortedFunc(maps.Keys(s.reasons), netip.Addr.Compare) {
		reasons = append(reasons, fmt.Sprintf("%s: %s", address, s.reasons[address]))
	}
	return listed(reasons, "; ")
}

// noRoom adds a reason for each member that was not asked.
func (s *search) noRoom(request view.Request[string]) error {
	members := s.known()
	s.look(func(now time.Duration) { members = append(members, known{Entry: s.view.Self(now)}) })
	sorting.Sort(members, func(a, b known) int { return cmp.Compare(b.Room.MemoryMiB, a.Room.MemoryMiB) })
	for _, k := range members {
		var reason string
		switch {
		case s.reasons[k.Addr] != "", len(s.reasons) >= maxListed:
			continue
		case slices.Contains(request.Exclude, k.ID):
			reason = "has another copy"
		case k.ID != s.self.ID && (k.Silent || k.Undialable):
			reason = "cannot be reached"
		case request.Need.High && !k.Room.High:
			reason = "has CPU class low"
		default:
			reason = "has " + describe(k.Room) + " free"
		}
		s.reasons[k.Addr] = reason
	}
	return edgeapi.Errorf(cluster.ErrNoCapacity, "no room for %s (%s) among the %d known members, this one included: %s; ask for less, stop a container, or add a member",
		s.group, describe(request.Need), len(members), s.explain())
}
