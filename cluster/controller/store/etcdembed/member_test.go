package etcdembed_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/cluster/controller/store/storetest"
	"github.com/ciaocloud/ciao/internal/require"
)

// replicated opens each store on the next member.
type replicated struct {
	members []*member
	turn    atomic.Int64
}

func (r *replicated) next() *member { return r.members[int(r.turn.Add(1))%len(r.members)] }

func (r *replicated) Backend() store.Backend { return r.next().Backend() }

func (r *replicated) Open(ctx context.Context, schema store.Schema, log *slog.Logger) (*store.DB, error) {
	return store.Open(ctx, r.Backend(), schema, log)
}

func (r *replicated) Compact(ctx context.Context) error {
	err := shared{r.members[0].Server}.Compact(ctx)
	for _, m := range r.members {
		_, applied := m.Backend().Current(ctx)
		err = errors.Join(err, applied)
	}
	return err
}

func TestReplicatedConformance(t *testing.T) {
	require.Slow(t)
	storetest.Run(t, func(t *testing.T) storetest.Shared { return &replicated{members: newGroup(t, steady).grow(3)} })
}

// TestReplicatedFromLoneAndBack shares a store that is too old for its log to bring newcomers up
// to date, and later moves it to another machine.
func TestReplicatedFromLoneAndBack(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g, ctx := newGroup(t, steady), t.Context()
	first, second, third := g.machine(), g.machine(), g.machine()
	first.Server = start(t, etcdembed.Config{Dir: first.dir})
	first.put("t/old", "1")
	outrun(t, first.Server)
	require.NoError(t, first.Close())

	first.start().add(second)
	first.add(third)
	id, err := first.AddLearner(ctx, second.address)
	require.NoError(t, err)
	_, err = first.AddLearner(ctx, newAddress())
	require.NoError(t, expect(err, store.ErrConflict))
	require.NoError(t, expect(first.Promote(ctx, id), store.ErrConflict)) // it does not run
	if unreached := first.Unreached(ctx); len(unreached) != 2 {
		t.Errorf("unreached: %x", unreached)
	}
	if second.run().ID() != id || second.Token() != first.Token() {
		t.Errorf("member %x with token %q, want %x with %q", second.ID(), second.Token(), id, first.Token())
	}
	third.run().has("t/old", "1")
	third.put("t/new", "2") // a learner commits, too
	require.NoError(t, expect(first.Remove(ctx, first.ID()), store.ErrConflict))
	third.promote(second)
	require.NoError(t, first.Promote(ctx, second.ID()))

	require.NoError(t, third.Close())
	_, err = etcdembed.Start(ctx, config(t, third.dir))
	if !errors.Is(err, store.ErrConflict) || !strings.Contains(err.Error(), "controller.store.listen") {
		t.Errorf("a member without its peers: %v", err)
	}
	second.remove(third)
	third.start().stopsWith(etcdembed.ErrRemoved)
	first.remove(first)
	first.stopsWith(etcdembed.ErrRemoved)
	second.remove(first)
	require.NoError(t, second.Close())
	second.Server = start(t, etcdembed.Config{Dir: second.dir})
	second.has("t/old", "1")
	second.has("t/new", "2")
}

// TestReplicatedLeaderIsReplaced kills the leader under writers, and puts a new machine in its
// place.
func TestReplicatedLeaderIsReplaced(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g := newGroup(t, brisk)
	g.grow(3)
	lost, rest := g.leader()
	ctx, cancel := context.WithCancel(t.Context())
	var acknowledged atomic.Int64
	ended := make(chan struct{})
	defer func() { cancel(); <-ended }()
	go func() {
		defer close(ended)
		for n := 0; ctx.Err() == nil; n++ {
			switch err := rest[n%2].write(ctx, fmt.Sprint("t/", acknowledged.Load()), "x"); {
			case err == nil:
				acknowledged.Add(1)
			case !errors.Is(err, store.ErrUnavailable) && ctx.Err() == nil:
				t.Errorf("a write: %v", err)
			}
		}
	}()
	progress := func() {
		goal := acknowledged.Load() + 20
		eventually(t, "writes", func() error {
			if acknowledged.Load() < goal {
				return errors.New("too few are acknowledged")
			}
			return nil
		})
	}
	progress()
	require.NoError(t, lost.Kill())
	progress()
	eventually(t, "removing a needed voter", func() error { return expect(rest[0].Remove(ctx, rest[1].ID()), store.ErrConflict) })
	replacement := rest[0].add(g.machine()).run()
	rest[0].remove(lost)
	rest[0].promote(replacement)
	cancel()
	<-ended

	require.NoError(t, rest[0].Close())
	replacement.put("u/last", "x")
	var rows []store.RawRow
	eventually(t, "read", func() (err error) {
		_, rows, err = dump(t.Context(), replacement.Backend())
		return err
	})
	for n := range acknowledged.Load() {
		if valueOf(rows, fmt.Sprint("t/", n)) != "x" {
			t.Fatalf("write %d of %d is lost", n, acknowledged.Load())
		}
	}
}

// TestReplicatedQuorumIsLostAndRestored: a survivor says that it has no quorum, and its rows become
// a new store, which the former members cannot reach.
func TestReplicatedQuorumIsLostAndRestored(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g, ctx := newGroup(t, brisk), t.Context()
	g.grow(3)
	survivor, lost := g.leader()
	survivor.put("t/kept", "1")
	require.NoError(t, errors.Join(lost[0].Kill(), lost[1].Kill()))
	// This write must not wait for etcd's own timeout, which has another error.
	err := survivor.write(ctx, "t/pending", "1")
	if !errors.Is(err, etcdembed.ErrNoQuorum) && !errors.Is(err, etcdembed.ErrLeaderLost) {
		t.Errorf("a write while the quorum goes: %v", err)
	}
	_, err = survivor.Backend().Current(ctx)
	require.NoError(t, expect(err, etcdembed.ErrNoQuorum))
	eventually(t, "a later write", func() error { return expect(survivor.write(ctx, "t/pending", "1"), etcdembed.ErrNoQuorum) })
	require.NoError(t, survivor.Close())
	if unreached := survivor.start().Unreached(ctx); len(unreached) != 2 {
		t.Errorf("unreached after a start without a quorum: %x", unreached)
	}
	token := survivor.Token()
	require.NoError(t, survivor.Close())

	stopped, err := etcdembed.ReadStopped(survivor.config())
	require.NoError(t, err)
	snapshot, err := stopped.Snapshot(ctx)
	require.NoError(t, err)
	_, err = etcdembed.Restore(ctx, survivor.config(), snapshot.Rows, false)
	require.NoError(t, expect(err, store.ErrExists))
	_, err = etcdembed.Restore(ctx, survivor.config(), snapshot.Rows, true)
	require.NoError(t, err)
	survivor.run().has("t/kept", "1")
	if members, err := survivor.Members(ctx); err != nil || len(members) != 1 || survivor.Token() == token {
		t.Errorf("after the restore: %+v, %v, token %q", members, err, token)
	}
	if status, err := lost[0].start().Send(ctx, survivor.address, survivor.ID()); err == nil {
		t.Errorf("a former member is answered with %d", status)
	}
	require.NoError(t, lost[0].Kill())
	survivor.add(lost[0]).run().has("t/kept", "1")
	if aside, _ := filepath.Glob(filepath.Join(lost[0].dir, "earlier-*", "member", "wal")); len(aside) != 1 {
		t.Errorf("the former store is kept in %v", aside)
	}
}

// TestReplicatedHandOver: a closed leader has a successor at once, and a member at a new address
// catches up, although it needs a snapshot for that.
func TestReplicatedHandOver(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g := newGroup(t, steady)
	g.grow(3)
	moved, rest := g.leader()
	require.NoError(t, moved.Close())
	if !rest[0].Leads() && !rest[1].Leads() {
		t.Error("the leader has not handed over")
	}
	outrun(t, rest[0].Server)
	rest[0].put("t/missed", "1")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	moved.address = newAddress()
	moved.run().has("t/missed", "1")
	require.NoError(t, moved.write(ctx, "t/after", "1")) // the first entry after the snapshot
	members, err := rest[0].Members(ctx)
	if want := (etcdembed.Member{ID: moved.ID(), Address: moved.address, Started: true}); !slices.Contains(members, want) {
		t.Errorf("members %+v (%v), want %+v among them", members, err, want)
	}
}

// TestReplicatedMemberLosesItsFiles: it neither becomes an empty store nor returns under its old
// id. It can join anew at its address, and messages for its old id stop nobody.
func TestReplicatedMemberLosesItsFiles(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g, ctx := newGroup(t, steady), t.Context()
	first := g.grow(1)[0]
	second := first.add(g.machine()).run()
	require.NoError(t, expect(etcdembed.Erase(second.dir), store.ErrConflict))
	require.NoError(t, etcdembed.PrepareJoin(second.dir, fmt.Sprint(second.ID()), first.Token(), []string{first.address})) // repeated while it runs
	require.NoError(t, errors.Join(second.Close(), etcdembed.Erase(second.dir), etcdembed.Erase(second.dir)))
	_, err := os.Stat(second.dir)
	require.NoError(t, expect(err, os.ErrNotExist))
	_, err = etcdembed.Start(ctx, second.config())
	require.NoError(t, expect(err, store.ErrNotFound))
	first.add(second)
	_, err = etcdembed.Start(ctx, second.config())
	require.NoError(t, expect(err, store.ErrConflict))

	former := second.Server
	first.remove(second)
	first.add(second).run()
	// etcd means to answer 403 here, but fails to. A sender would then stop as if removed.
	eventually(t, "a message for the former member", func() error {
		status, err := first.Send(ctx, second.address, former.ID())
		if status == http.StatusForbidden || status == http.StatusPreconditionFailed {
			t.Fatalf("a message for the former member is answered with %d", status)
		}
		return err
	})
}

// On an overloaded machine, TLS handshakes can exceed etcd's default timeout of 5 s, and retrying
// them adds more load.
func TestTimeScaleExtendsPeerConnections(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	m := newGroup(t, steady).grow(1)[0]
	conn, err := net.Dial("tcp", m.address)
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(7*time.Second)))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the member did not wait for the handshake: %v", err)
	}
}
