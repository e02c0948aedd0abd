package etcdembed_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestReplicatedDisksFill: the first member whose disk is full stops. The second stays for the
// quorum, and both that are left accept only writes that make room.
func TestReplicatedDisksFill(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g, ctx := newGroup(t, brisk), t.Context()
	g.directory = func() string { return filepath.Join(smallDisk(t, 320<<20), "data") }
	g.grow(3)
	stops, rest := g.leader()
	stays, roomy := rest[0], rest[1]
	var db *store.DB
	eventually(t, "open", func() (err error) {
		db, err = store.Open(ctx, stops.Backend(), counterSchema, testLog(t))
		return err
	})
	defer db.Close()

	freeFirst := occupy(t, filepath.Dir(stops.dir), 30<<20)
	stops.stopsWith(etcdembed.ErrDiskFull)
	<-db.Done()
	require.NoError(t, expect(db.Err(), etcdembed.ErrDiskFull))
	require.NoError(t, stops.Close())
	roomy.put("counters/a", `{"ID":"a"}`)

	needed := func(want bool) {
		eventually(t, "whether the quorum needs the stopped member", func() error {
			if got := stops.Needed(ctx); got != want {
				return fmt.Errorf("got %v, want %v", got, want)
			}
			return nil
		})
	}
	needed(false)
	require.NoError(t, roomy.Kill())
	needed(true)
	roomy.run()

	freeSecond := occupy(t, filepath.Dir(stays.dir), 0)
	eventually(t, "the other member's refusal", func() error { return expect(roomy.Backend().Full(), store.ErrUnavailable) })
	eventually(t, "an ordinary write", func() error {
		if err := roomy.write(ctx, "counters/b", `{"ID":"b"}`); err == nil || !strings.Contains(err.Error(), stays.dir) {
			return fmt.Errorf("got %v, want the name of the full directory", err)
		}
		return nil
	})
	eventually(t, "a write that makes room", func() error { return roomy.write(store.MakingRoom(ctx), "counters/c", `{"ID":"c"}`) })
	if stays.Err() != nil || etcdembed.HasRoom(stops.config()) {
		t.Fatalf("the needed member: %v; the stopped one has room: %v", stays.Err(), etcdembed.HasRoom(stops.config()))
	}

	freeFirst()
	if !etcdembed.HasRoom(stops.config()) {
		t.Error("a disk that was freed has no room")
	}
	stops.run()
	stays.stopsWith(etcdembed.ErrDiskFull)
	roomy.put("counters/d", `{"ID":"d"}`)
	stops.has("counters/c", `{"ID":"c"}`)
	freeSecond()
}

// TestReplicatedHistoryIsCompacted: the leader counts what is written through a follower. If that
// comes too fast and fills the quota, all members recover.
func TestReplicatedHistoryIsCompacted(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g := newGroup(t, steady)
	g.quota = 20 << 20
	g.grow(3)
	leader, followers := g.leader()
	write := func(times int) {
		for range times {
			followers[0].put("t/large", strings.Repeat("x", 500_000))
		}
	}
	for range 2 {
		before := leader.Marked()
		write(7) // more than an eighth of the quota
		eventually(t, "the leader's count", func() error {
			if leader.Marked() == before {
				return errors.New("no compaction is due")
			}
			return nil
		})
	}
	eventually(t, "the compaction", func() error {
		if first, _, _ := followers[1].Sizes(); first <= 1 {
			return errors.New("all history is kept")
		}
		return nil
	})
	write(45)
	for _, m := range g.members {
		m.put("t/small", "1")
	}
}

// TestReplicatedDefragmentation: the leader waits for another member's turn, and hands over before
// its own.
func TestReplicatedDefragmentation(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	g := newGroup(t, steady)
	g.grow(2)
	leader, followers := g.leader()
	other := followers[0]
	other.SetDefragmenting(true)
	fill := strings.Repeat("x", 1_000_000)
	for range 40 {
		leader.put("t/large", fill)
	}
	require.NoError(t, shared{leader.Server}.Compact(t.Context()))
	const large = 32 << 20
	size := func() int64 {
		_, _, bytes := leader.Sizes()
		return bytes
	}
	eventually(t, "free pages", func() error {
		leader.put("t/small", "1")
		require.NoError(t, leader.Move())
		if used, _ := leader.Backend().Size(); size()-used <= large {
			return errors.New("they are still in use")
		}
		return nil
	})
	require.NoError(t, leader.Tidy())
	if size() < large || !leader.Leads() {
		t.Fatalf("out of turn: %d bytes, leads: %v", size(), leader.Leads())
	}
	other.SetDefragmenting(false)
	eventually(t, "its turn", func() error {
		if size() > large {
			return errors.New("the file is still large")
		}
		return nil
	})
	if leader.Leads() {
		t.Error("it has defragmented as the leader")
	}
}
