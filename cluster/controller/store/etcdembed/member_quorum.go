package etcdembed

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"go.etcd.io/etcd/server/v3/storage"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Without a leader, etcd blocks requests for 7 s, and it does not cancel a proposal that was lost
// with its leader. The code in this file fails both early.

// ErrNoQuorum means that a majority of the voters did not answer in time. Nothing was written.
var ErrNoQuorum = fmt.Errorf("the store has no quorum: this controller does not reach a majority of the controllers; start them, or repair the network: %w",
	store.ErrUnavailable)

var (
	errLeaderLost = fmt.Errorf("the store lost its leader during the write: %w", store.ErrUnavailable)
	// errNotSent: the leader is handing over or has just been lost, or this member is far behind.
	errNotSent = errors.New("the proposal was not sent")
)

// patience is how long a request waits for a quorum. Most elections end within it.
func (m *member) patience() time.Duration { return m.election*3/2 + m.Slack() }

// term is a period during which this member sees the same leader, or no leader.
type term struct {
	leader uint64
	over   chan struct{} // closed when the next term begins
	// proposals is canceled soon after a leader change, so that pending writes fail quickly.
	proposals context.Context
	abandon   context.CancelFunc
}

func (m *member) beginTerm() {
	next := &term{leader: m.raft().Lead(), over: make(chan struct{})}
	next.proposals, next.abandon = context.WithCancel(m.ctx)
	last := m.term.Swap(next)
	if last == nil {
		return
	}
	close(last.over)
	m.work.Go(func() {
		defer last.abandon()
		// After a handover, the new leader commits what the old one had accepted.
		_ = m.catchUp(m.ctx, m.election/4)
	})
}

// watchLeader begins terms, and notices when etcd stops itself, which only a removed member does.
func (m *member) watchLeader() {
	tick := time.NewTicker(m.election / electionTicks) // etcd does not announce the loss of a leader
	defer tick.Stop()
	var last progress
	for elected := m.raft().LeaderChangedNotify(); !m.raft().IsIDRemoved(m.ID()); {
		select {
		case <-elected:
			elected = m.raft().LeaderChangedNotify()
			m.beginTerm()
		case <-tick.C:
			if m.raft().Lead() != m.term.Load().leader {
				m.beginTerm()
			}
			last = m.nudge(last)
		case <-m.raft().StoppingNotify():
			m.quit(ErrRemoved)
			return
		case <-m.ctx.Done():
			return
		}
	}
	m.quit(ErrRemoved)
}

// progress is a member's place in the log.
type progress struct{ applied, committed uint64 }

// nudge works around a stall in etcd. After a member restores a Raft snapshot, etcd rejects its
// writes as "too far behind" until the next log entry arrives, which never happens in an idle
// cluster. So nudge appends an empty entry if the member has not advanced since the last call.
func (m *member) nudge(last progress) progress {
	now, id := progress{m.raft().AppliedIndex(), m.raft().CommittedIndex()}, m.ID()
	if now == last && now.applied < now.committed && m.raft().Lead() != 0 {
		ctx, cancel := context.WithTimeout(m.ctx, m.election/electionTicks)
		defer cancel()
		// If this fails, the next call tries again.
		_ = m.raft().Process(ctx, &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &id, To: &id, Entries: []*raftpb.Entry{{}}})
	}
	return now
}

// awaitLeader returns the present term, as soon as it has a leader.
func (m *member) awaitLeader(ctx context.Context, deadline time.Time) (*term, error) {
	for m.Err() == nil {
		t := m.term.Load()
		if t.leader != 0 {
			return t, nil
		}
		select {
		case <-t.over:
		case <-m.ctx.Done():
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Until(deadline)):
			return nil, ErrNoQuorum
		}
	}
	return nil, m.explain(ErrNoQuorum)
}

// catchUp waits until this member has applied every entry committed before the call.
func (m *member) catchUp(ctx context.Context, limit time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	for m.Err() == nil {
		// This is the cheapest linearizable read. It fails when the leader changes.
		if _, err := m.raft().MemberList(limited, &pb.MemberListRequest{Linearizable: true}); err == nil {
			return nil
		}
		if wait.Sleep(limited, time.Millisecond) != nil {
			break
		}
	}
	if err := ctx.Err(); err != nil {
		return m.explain(err)
	}
	return m.explain(ErrNoQuorum)
}

// quorumKV makes linearizable reads that outlast a change of the leader, and fail early without a
// quorum. The time that the read itself takes is not limited.
type quorumKV struct {
	clientv3.KV
	member *member
}

func (kv quorumKV) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	m := kv.member
	m.reading.RLock()
	defer m.reading.RUnlock()
	if err := m.catchUp(ctx, m.patience()); err != nil {
		return nil, err
	}
	return kv.KV.Get(ctx, key, append(options, clientv3.WithSerializable())...)
}

// commit commits through b, which calls txn.
func (m *member) commit(ctx context.Context, b store.Backend, c store.RawTx) (store.Revision, error) {
	if err := m.othersRefuse(store.MakesRoom(ctx)); err != nil {
		return 0, err
	}
	for deadline := time.Now().Add(m.patience()); time.Now().Before(deadline); {
		t, err := m.awaitLeader(ctx, deadline)
		if err != nil {
			return 0, err
		}
		revision, err := m.propose(ctx, t, b, c)
		if !errors.Is(err, errNotSent) {
			return revision, err
		}
		if err := wait.Sleep(ctx, m.election/100); err != nil {
			return 0, err
		}
	}
	return 0, ErrNoQuorum
}

func (m *member) propose(ctx context.Context, t *term, b store.Backend, c store.RawTx) (store.Revision, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.proposals, cancel)()
	revision, err := b.Commit(ctx, c)
	if err == nil || errors.Is(err, store.ErrConflict) || errors.Is(err, errNotSent) || t.proposals.Err() == nil {
		return revision, err
	}
	return 0, store.OutcomeUnknown(m.explain(errLeaderLost))
}

// txn bypasses etcd's gRPC layer, which hides that a proposal was dropped, limits the comparisons
// (see store.Replicated), and keeps measuring a database that a snapshot has replaced.
func (m *member) txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	server := m.raft()
	if !storage.NewBackendQuota(server.Logger(), m.config.fileLimit(), server.Backend(), "kv").Available(r) {
		return nil, rpctypes.ErrNoSpace
	}
	response, err := server.Txn(ctx, r)
	switch {
	case errors.Is(err, raft.ErrProposalDropped), errors.Is(err, etcderrors.ErrTooManyRequests):
		return nil, errNotSent
	case errors.Is(err, etcderrors.ErrNoSpace):
		return nil, rpctypes.ErrNoSpace
	case errors.Is(err, etcderrors.ErrRequestTooLarge):
		return nil, rpctypes.ErrRequestTooLarge
	}
	return response, err
}
