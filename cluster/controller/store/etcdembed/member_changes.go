package etcdembed

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Member is one server of a store.
type Member struct {
	ID      uint64
	Address string // empty for a store that has never had Peers
	Learner bool   // it has no vote
	Started bool   // it has reached the others at least once
}

var errLone = fmt.Errorf("a lone store has no other members; set controller.store.listen first: %w", store.ErrConflict)

func convert(members []*membership.Member) []Member {
	all := make([]Member, len(members))
	for i, m := range members {
		all[i] = Member{ID: uint64(m.ID), Learner: m.IsLearner, Started: m.IsStarted()}
		for _, u := range m.PeerURLs {
			if address, ok := strings.CutPrefix(u, "https://"); ok {
				all[i].Address = address
			}
		}
	}
	return all
}

func find(members []Member, id uint64) (Member, bool) {
	i := slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return members[i], true
}

// ID is the id of this server's member.
func (s *Server) ID() uint64 { return uint64(s.etcd.Server.MemberID()) }

// Token identifies the store to [PrepareJoin]. It is empty without Peers.
func (s *Server) Token() string {
	if s.member == nil {
		return ""
	}
	return s.member.record.Token
}

// known returns the members according to this member's applied log, which may be stale.
func (s *Server) known() []Member { return convert(s.etcd.Server.Cluster().Members()) }

func (s *Server) voters() (ids []uint64) {
	for _, m := range s.known() {
		if !m.Learner {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Learner reports whether this member is a non-voting learner. The answer may be stale.
func (s *Server) Learner() bool { return !slices.Contains(s.voters(), s.ID()) }

// Members returns the members in order of their ids. It needs a quorum.
func (s *Server) Members(ctx context.Context) ([]Member, error) {
	if m := s.member; m != nil {
		if err := m.catchUp(ctx, m.patience()); err != nil {
			return nil, err
		}
	}
	return s.known(), nil
}

// Ready waits until the member has a quorum and has caught up. If the others know it by another
// address than Peers.Address, it corrects that. A lone server is always ready.
func (s *Server) Ready(ctx context.Context) error {
	if s.member == nil {
		return s.Err()
	}
	for reason := error(ErrNoQuorum); ; {
		err := s.member.settle(ctx)
		switch {
		case s.Err() != nil:
			return s.Err()
		case err == nil, errors.Is(err, store.ErrConflict):
			return err
		case ctx.Err() == nil:
			reason = err
		}
		if wait.Sleep(ctx, s.member.election/100) != nil {
			return fmt.Errorf("%w: %w", reason, ctx.Err())
		}
	}
}

// settle is one attempt of Ready.
func (m *member) settle(ctx context.Context) error {
	if _, err := m.awaitLeader(ctx, time.Now().Add(m.patience())); err != nil {
		return err
	}
	// Update the address first: the leader may have to send a snapshot to the new one.
	if own, ok := find(m.known(), m.ID()); ok && own.Address != m.peers.Address {
		attempt, cancel := context.WithTimeout(ctx, m.election) // the answer is lost if a snapshot includes the change
		defer cancel()
		_, err := m.raft().UpdateMember(attempt, entry(m.ID(), m.peers.Address, own.Learner))
		if errors.Is(err, membership.ErrPeerURLexists) {
			return fmt.Errorf("another member of the store has the address %s; demote that controller, or choose another address: %w",
				m.peers.Address, store.ErrConflict)
		} else if err != nil {
			return fmt.Errorf("change this member's address to %s: %w: %w", m.peers.Address, err, store.ErrUnavailable)
		}
	}
	members, err := m.Members(ctx)
	if err != nil {
		return err
	}
	if own, _ := find(members, m.ID()); !own.Started || own.Address != m.peers.Address {
		return fmt.Errorf("this member has not announced itself to the others yet: %w", store.ErrUnavailable)
	}
	return nil
}

func entry(id uint64, address string, learner bool) membership.Member {
	return membership.Member{ID: types.ID(id), RaftAttributes: membership.RaftAttributes{PeerURLs: []string{"https://" + address}, IsLearner: learner}}
}

// attempt bounds one change of the members, which raft drops silently while another is pending.
func (m *member) attempt(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, unbind := m.bound(ctx)
	ctx, cancel := context.WithTimeout(ctx, 3*m.election)
	return ctx, func() { cancel(); unbind() }
}

// change repeats an idempotent step with the present members, until it succeeds or is refused with
// store.ErrConflict or store.ErrNotFound.
func (s *Server) change(ctx context.Context, what string, step func(context.Context, []Member) error) error {
	m := s.member
	if m == nil {
		return errLone
	}
	for deadline := time.Now().Add(5 * m.election); ; {
		members, err := s.Members(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		attempt, cancel := m.attempt(ctx)
		err = step(attempt, members)
		cancel()
		switch {
		case err == nil:
			return nil
		case errors.Is(err, store.ErrConflict), errors.Is(err, store.ErrNotFound):
			return fmt.Errorf("%s: %w", what, err)
		case time.Now().After(deadline), wait.Sleep(ctx, m.election/20) != nil:
			return fmt.Errorf("%s: %w: %w", what, err, store.ErrUnavailable)
		}
	}
}

// AddLearner adds a member without a vote, and returns its id. If a learner has this address
// already, it returns that one's. A store has at most two learners.
func (s *Server) AddLearner(ctx context.Context, address string) (id uint64, err error) {
	if err := checkAddress(address); err != nil {
		return 0, err
	}
	err = s.change(ctx, "add a member at "+address, func(ctx context.Context, members []Member) error {
		// A newcomer cannot join a member that still has the label of a lone server.
		if err := s.member.settle(ctx); err != nil {
			return err
		}
		learners := 0
		for _, m := range s.known() {
			switch {
			case m.Address == address && m.Learner:
				id = m.ID
				return nil
			case m.Address == address:
				return fmt.Errorf("a voter has this address; demote that controller first: %w", store.ErrConflict)
			case m.Learner:
				learners++
			}
		}
		if learners >= maxLearners {
			return fmt.Errorf("%d members are waiting for a vote already; wait for them, or demote one: %w", learners, store.ErrConflict)
		}
		id = 1 + rand.Uint64N(math.MaxInt64)
		_, err := s.etcd.Server.AddMember(ctx, entry(id, address, true))
		return err
	})
	if err != nil {
		return 0, err
	}
	return id, nil
}

// Promote gives a learner its vote, and does nothing for a voter. It fails with store.ErrConflict
// if the learner does not answer or the voters would have no quorum, and with store.ErrUnavailable
// if the learner does not catch up in a few seconds.
func (s *Server) Promote(ctx context.Context, id uint64) error {
	var committed uint64
	return s.change(ctx, fmt.Sprintf("give member %x a vote", id), func(ctx context.Context, members []Member) error {
		learner, ok := find(members, id)
		if !ok {
			return fmt.Errorf("the store has no such member: %w", store.ErrNotFound)
		} else if !learner.Learner {
			return nil
		}
		if committed == 0 {
			committed = s.etcd.Server.AppliedIndex()
		}
		up := s.member.probe(ctx)
		if _, ok := up[id]; !ok {
			return fmt.Errorf("it does not answer at %s; check that it runs, and that the port is open: %w", learner.Address, store.ErrConflict)
		}
		if err := keepsQuorum(append(s.voters(), id), up); err != nil {
			return err
		}
		if !learner.Started || up[id].Applied < committed {
			return errors.New("it has not caught up yet")
		}
		_, err := s.etcd.Server.PromoteMember(ctx, id)
		return err
	})
}

// Remove removes a member for good, and does nothing if there is none with this id. It fails with
// store.ErrConflict if the remaining voters would have no quorum.
func (s *Server) Remove(ctx context.Context, id uint64) error {
	err := s.change(ctx, fmt.Sprintf("remove member %x", id), func(ctx context.Context, members []Member) error {
		leaving, ok := find(members, id)
		if !ok {
			return nil
		}
		if !leaving.Learner {
			remaining := slices.DeleteFunc(s.voters(), func(voter uint64) bool { return voter == id })
			if err := keepsQuorum(remaining, s.member.probe(ctx)); err != nil {
				return err
			}
			if err := s.member.depose(ctx, id); err != nil {
				return err
			}
		}
		_, err := s.etcd.Server.RemoveMember(ctx, id)
		return err
	})
	if id == s.ID() && errors.Is(s.Err(), ErrRemoved) {
		return nil
	}
	return err
}

func keepsQuorum(voters []uint64, up map[uint64]condition) error {
	answering := 0
	for _, id := range voters {
		if _, ok := up[id]; ok {
			answering++
		}
	}
	switch {
	case len(voters) == 0:
		return fmt.Errorf("it is the only voter; promote another node first: %w", store.ErrConflict)
	case answering <= len(voters)/2:
		return fmt.Errorf("that would cost the quorum, because only %d of the %d voters would be up; start or demote the others first: %w",
			answering, len(voters), store.ErrConflict)
	}
	return nil
}

// HandOver makes another voter the raft leader. It does nothing unless this member leads and the
// store has other voters.
func (s *Server) HandOver(ctx context.Context) error {
	if s.member == nil || s.member.soleVoter() {
		return nil
	}
	return s.member.depose(ctx, s.ID())
}

// depose transfers leadership to the fittest other voter if the given member is the leader.
func (m *member) depose(ctx context.Context, id uint64) error {
	if m.raft().Lead() != id {
		return nil
	}
	ctx, cancel := m.attempt(ctx)
	defer cancel()
	up := m.probe(ctx)
	var best condition
	for _, voter := range m.voters() {
		if c, ok := up[voter]; ok && voter != id && (best.ID == 0 || c.fitter(best)) {
			best = c
		}
	}
	if best.ID == 0 {
		return fmt.Errorf("hand over the store's leadership: no other voter answers: %w", store.ErrUnavailable)
	}
	return m.transfer(ctx, id, best.ID)
}

// transfer asks the leader, id, to hand over to a successor, and waits until another member leads.
func (m *member) transfer(ctx context.Context, id, successor uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	// MoveLeader polls only once per heartbeat, and blocks forever if a third member wins.
	moved := make(chan struct{})
	go func() {
		defer close(moved)
		_ = m.raft().MoveLeader(ctx, id, successor)
	}()
	defer func() { cancel(); <-moved }()
	for {
		t := m.term.Load()
		if leader := m.raft().Lead(); leader != id && leader != 0 {
			return nil
		}
		select {
		case <-t.over:
		case <-ctx.Done():
			return fmt.Errorf("hand over the store's leadership: member %x did not take it in time: %w", successor, store.ErrUnavailable)
		}
	}
}
