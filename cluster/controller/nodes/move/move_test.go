package move

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/reconciler/command"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

// The loop is tested with the reconciler, in package usecase.

const tenant = "red"

// id returns the id of the row with a name.
func id(name string) string { return uuid.NewSHA1(uuid.Nil, []byte(name)).String() }

// fixture has the nodes n1, n2 and n3, and the container db on n1 with the volume data.
type fixture struct {
	t  *testing.T
	db *store.DB
}

func newFixture(t *testing.T) fixture {
	db := looptest.Open(t)
	f := fixture{t, db}
	f.write(func(tx store.Tx) error {
		return looptest.PutTenant(tx, cluster.Tenant{ID: tenant, Name: tenant})
	})
	for n := 1; n <= 3; n++ {
		f.node(n, func(*cluster.Node) {})
	}
	f.instance("db", nil)
	f.volume("data", nil, "db")
	return f
}

func (f fixture) write(change func(store.Tx) error) {
	f.t.Helper()
	looptest.Write(f.t, f.db, change)
}

func put[T any](f fixture, table *store.Table[T], row T, change func(*T)) {
	f.t.Helper()
	if change != nil {
		change(&row)
	}
	f.write(func(tx store.Tx) error { return table.Put(tx, row) })
}

func (f fixture) node(n int, change func(*cluster.Node)) {
	name := fmt.Sprint("n", n)
	put(f, state.Nodes, cluster.Node{
		ID: id(name), Hostname: name, State: cluster.NodeReady, Roles: []cluster.NodeRole{cluster.Compute}, Kinds: []cluster.Kind{cluster.KindContainer},
		Features: cluster.Features(), Capacity: cluster.Resources{CPU: 8000, MemoryMiB: 1000}, Underlay: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(n)})},
	}, change)
}

func (f fixture) instance(name string, change func(*cluster.Instance)) {
	put(f, state.Instances.Table, cluster.Instance{
		ID: id(name), Name: name, Tenant: tenant, Kind: cluster.KindContainer, Node: id("n1"), Bound: true, State: cluster.Active, Desired: cluster.WantActive,
		Spec: cluster.WorkloadSpec{Kind: cluster.KindContainer, Requirements: cluster.Requirements{MemoryMiB: 100}},
	}, change)
}

func (f fixture) volume(name string, change func(*cluster.Volume), users ...string) {
	v := cluster.Volume{ID: id(name), Name: name, Tenant: tenant, Node: id("n1"), Made: true, State: cluster.VolumeAttached, Content: cluster.ContentFiles}
	var mounts []cluster.VolumeMount
	for _, user := range users {
		mounts = append(mounts, cluster.VolumeMount{Instance: id(user), Place: cluster.VolumePlace{Target: "/" + name, Shared: len(users) > 1}})
	}
	v.SetMounts(mounts)
	put(f, state.Volumes.Table, v, change)
}

func (f fixture) snapshot(name, volume string, age time.Duration) {
	put(f, state.Snapshots.Table, cluster.Snapshot{
		ID: id(name), Name: name, Tenant: tenant, Node: id("n1"), State: cluster.CopyReady, Created: time.Now().Add(-age),
		Subject: cluster.Subject{Volumes: []cluster.Volume{{ID: id(volume)}}},
	}, nil)
}

func (f fixture) begin(request Request) (m cluster.Move, err error) {
	_, err = f.db.Update(f.t.Context(), func(tx store.Tx) (err error) {
		m, err = Begin(tx, cluster.Overcommit{CPU: 1, Memory: 1, Disk: 1}, request)
		return err
	})
	return m, err
}

// commit opens an attempt of a pending move, and commits it.
func (f fixture) commit(m cluster.Move) {
	f.t.Helper()
	var s session
	var err error
	s.Store, s.id = f.db, m.ID
	s.move, err = s.change(f.t.Context(), m, s.open)
	require.NoError(f.t, err)
	require.NoError(f.t, s.advance(f.t.Context(), func(tx store.Tx, m *cluster.Move, c moveSet) error { return commit(tx, m, c, task.Result{}) }))
}

func TestMoveSetIsWhatMustShareANode(t *testing.T) {
	f := newFixture(t)
	together := func(i *cluster.Instance) { i.Spec.Requirements.Together = "group" }
	f.instance("sharer", together)
	f.instance("partner", together)
	f.instance("member", func(i *cluster.Instance) { i.Service = id("app") })
	f.instance("bystander", nil)
	f.volume("data", nil, "db", "sharer")
	f.volume("logs", nil, "partner")
	f.volume("claimed", nil)
	f.volume("pending-copy", func(v *cluster.Volume) { v.Source, v.Made = id("claimed"), false })
	f.volume("finished-copy", func(v *cluster.Volume) { v.Source = id("claimed") })
	f.snapshot("of-logs", "logs", 0)
	f.snapshot("of-another", "finished-copy", 0)
	app := cluster.Service{ID: id("app"), Name: "app", Tenant: tenant}
	app.Current.Spec = cluster.WorkloadSpec{Kind: cluster.KindContainer, Volumes: []cluster.VolumeSpec{{Volume: "logs"}, {Volume: "claimed"}}}
	put(f, state.Services.Table, app, nil)

	var want []string
	for _, name := range strings.Fields("db sharer partner member data logs claimed pending-copy of-logs") {
		want = append(want, id(name))
	}
	slices.Sort(want)
	for _, subject := range []string{"db", "member", "pending-copy"} {
		c, err := gather(f.db.Latest(), id(subject), "")
		if got := slices.Sorted(slices.Values(c.ids())); err != nil || !slices.Equal(got, want) {
			t.Errorf("the moveSet of %s is %v (%v), want %v", subject, got, err, want)
		}
	}
}

func TestLargestMoveSetIsCommittedAtOnce(t *testing.T) {
	f := newFixture(t)
	for n := range maxSnapshots + 2 {
		f.snapshot(fmt.Sprint("s", n), "data", time.Duration(n)*time.Hour)
	}
	for n := range maxRows - maxSnapshots - 2 {
		f.volume(fmt.Sprint("v", n), nil, "db")
	}
	m, err := f.begin(Request{Instance: id("db")})
	require.NoError(t, err)
	if len(m.Snapshots) != maxSnapshots || slices.Contains(m.Snapshots, id(fmt.Sprint("s", maxSnapshots))) || len(m.Warnings) != 2 {
		t.Errorf("it takes %d snapshots, and warns %q; want the newest, and two warnings", len(m.Snapshots), m.Warnings)
	}
	f.commit(m)
	f.node(2, func(n *cluster.Node) { n.State = cluster.NodeMissing })
	f.node(3, func(n *cluster.Node) { n.State = cluster.NodeMissing })
	require.NoError(t, RollBackLost(t.Context(), f.db, m.To))
	if back := slices.Collect(state.Snapshots.By(f.db.Latest(), state.ByNode, m.From)); len(back) != maxSnapshots+2 {
		t.Errorf("after the rollback, the source has %d snapshots", len(back))
	}
}

func TestRollbackNeedsASourceThatIsNotLost(t *testing.T) {
	for declared, want := range map[bool]string{false: "n1", true: "n2"} {
		f := newFixture(t)
		m, err := f.begin(Request{Instance: id("db"), To: id("n2")})
		require.NoError(t, err)
		f.commit(m)
		for n := 1; n <= 2; n++ {
			f.node(n, func(n *cluster.Node) { n.State, n.Evacuated, n.ExpectedBack = cluster.NodeMissing, true, true })
		}
		if declared {
			f.node(1, func(n *cluster.Node) { n.State, n.Evacuated = cluster.NodeMissing, true })
			require.NoError(t, RollBackLost(t.Context(), f.db, m.From))
		}
		require.NoError(t, RollBackLost(t.Context(), f.db, m.To))
		if v := state.Volumes.Peek(f.db.Latest(), id("data")); v.Node != id(want) || v.Arriving != "" {
			t.Errorf("source declared lost: %t; the volume is %+v, want it on %s", declared, v, want)
		}
	}
}

func TestMoveOfADeletedInstanceNamesTheRemedy(t *testing.T) {
	view := newFixture(t).db.Latest()
	if _, err := gather(view, id("gone"), id("move")); !errors.Is(err, errSubjectGone) {
		t.Errorf("during a move, the error is %v", err)
	}
	if _, err := gather(view, id("gone"), ""); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("for a new move, the error is %v", err)
	}
}

func TestRefusals(t *testing.T) {
	needs := func(change func(*cluster.Requirements)) func(fixture) {
		return func(f fixture) { f.instance("db", func(i *cluster.Instance) { change(&i.Spec.Requirements) }) }
	}
	node := func(n int, change func(*cluster.Node)) func(fixture) { return func(f fixture) { f.node(n, change) } }
	// other sends another instance to n2
	other := func(change func(*cluster.Requirements)) func(fixture) {
		return func(f fixture) {
			needs(change)(f)
			f.instance("other", func(i *cluster.Instance) { change(&i.Spec.Requirements) })
			_, err := f.begin(Request{Instance: id("other"), To: id("n2")})
			require.NoError(f.t, err)
		}
	}
	for _, c := range []struct {
		prepare func(fixture)
		want    string
		chosen  bool // without a target, it goes to n3
	}{
		{node(1, func(n *cluster.Node) { n.State = cluster.NodeMissing }), "node n1, which is not connected", false},
		{node(1, func(n *cluster.Node) { n.Features = nil }), "node n1, which does not support moves; upgrade", false},
		{node(2, func(n *cluster.Node) { n.Features = nil }), "n2 does not support moves; upgrade", true},
		{node(2, func(n *cluster.Node) { n.Evacuated = true }), "`ciao uncordon n2`", true},
		{node(2, func(n *cluster.Node) { n.Kinds = nil }), "unable to run its kind", true},
		{func(f fixture) { // an upload of an earlier release
			f.instance("db", func(i *cluster.Instance) { i.Image = &cluster.ImageContent{} })
			node(2, func(n *cluster.Node) { n.Architecture = cluster.ARM64 })(f)
		}, "of another architecture", true},
		{node(2, func(n *cluster.Node) { n.Capacity.MemoryMiB = 99 }), "it needs 100 MiB of memory, and 99 MiB are free", true},
		{other(func(r *cluster.Requirements) { r.MemoryMiB = 600 }), "and 400 MiB are free", true},
		{other(func(r *cluster.Requirements) { r.Spread = "apart" }), "with another instance of its group", true},
		{needs(func(r *cluster.Requirements) { r.Labels = map[string]string{"gpu": "yes"} }), "without the wanted labels", false},
		{needs(func(r *cluster.Requirements) { r.Node = id("n1") }), "instance db requires node n1; to move it, stop it, take a snapshot", false},
		{func(f fixture) { f.instance("db", func(i *cluster.Instance) { i.Spec.OnExit = cluster.RunOnce }) }, "runs only once", false},
		{func(f fixture) { _, _ = f.begin(Request{Volume: id("data")}) }, "already part of move", false},
		{func(f fixture) {
			for n := range maxRows {
				f.volume(fmt.Sprint("v", n), nil, "db")
			}
		}, "more than one move can take", false},
	} {
		f := newFixture(t)
		c.prepare(f)
		if _, err := f.begin(Request{Instance: id("db"), To: id("n2")}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("the error is %v, want one with %q", err, c.want)
		}
		if m, err := f.begin(Request{Instance: id("db")}); c.chosen != (err == nil) || c.chosen && m.To != id("n3") {
			t.Errorf("%s: without a target, it goes to %q (%v)", c.want, m.To, err)
		}
	}
}

func TestResizeOfALiveVMStillWaitsForItsNextStart(t *testing.T) {
	running := cluster.Resources{CPU: 1000, MemoryMiB: 200}
	i := cluster.Instance{
		Kind: cluster.KindVM, Generation: 1, State: cluster.Active, Desired: cluster.WantActive, Resize: &cluster.Resize{Running: running, Generation: 1},
		Spec: cluster.WorkloadSpec{Kind: cluster.KindVM, Requirements: cluster.Requirements{VCPUs: 1000, MemoryMiB: 100}},
	}
	view := newFixture(t).db.Latest()
	starts := func(when string, i cluster.Instance, want int64) {
		if got := command.Start(view, i, "").Spec.Requirements.MemoryMiB; got != want {
			t.Errorf("%s, the start command has %d MiB of memory, want %d", when, got, want)
		}
	}
	restarted := i
	arrive(&restarted, cluster.Move{}, time.Now())
	starts("after a move with a restart", restarted, 100)
	arrive(&i, cluster.Move{Live: true}, time.Now())
	starts("after a live move", i, 200)
	takeBack(&i, time.Now())
	starts("after a rollback", i, 200)
}

func TestNodeSendsTwoMovesAtATime(t *testing.T) {
	at := func(n int) time.Time { return time.Unix(int64(n), 0) }
	var got []string
	for _, m := range admit([]cluster.Move{
		{ID: "third", From: "a", Created: at(2)},
		{ID: "oldest", From: "a", Created: at(1)},
		{ID: "retried", From: "a", Created: at(3), Attempts: 1},
		{ID: "committed", From: "a", Created: at(4), Attempts: 1, Phase: cluster.MoveCommitted},
		{ID: "elsewhere", From: "b", Created: at(5)},
	}) {
		got = append(got, m.ID)
	}
	if want := "retried committed oldest elsewhere"; strings.Join(got, " ") != want {
		t.Errorf("admitted %q, want %s", got, want)
	}
}

func TestRestoredStoreReleasesNoUndecidedAttempt(t *testing.T) {
	for _, phase := range []cluster.MovePhase{cluster.MovePending, cluster.MoveCopying, cluster.MoveFinishing} {
		if m := (cluster.Move{Phase: phase, Attempt: "a"}); plan(m, true) != disown || plan(m, false) != undo {
			t.Errorf("%s: the plan is %d in a restored store, and %d otherwise", phase, plan(m, true), plan(m, false))
		}
	}
}

func TestEvacuationKeepsItsFailedMoves(t *testing.T) {
	now := time.Now()
	old := now.Add(-keepFinished)
	ids, due := expired([]cluster.Move{
		{ID: "listed", From: "evacuated", Evacuation: true, Phase: cluster.MoveFailed, Finished: old},
		{ID: "over", From: "restored", Evacuation: true, Phase: cluster.MoveFailed, Finished: old},
		{ID: "recent", Phase: cluster.MoveDone, Finished: old.Add(time.Minute)},
	}, func(node string) bool { return node == "evacuated" }, now)
	if !slices.Equal(ids, []string{"over"}) || !due.Equal(now.Add(time.Minute)) {
		t.Errorf("%v expire, and the next in %s", ids, due.Sub(now))
	}
}

func TestChosenTargetHasDiskSpace(t *testing.T) {
	type sample = cluster.NodeStatistics
	tight := sample{Disk: cluster.Amount{TotalMiB: 100_000, AvailableMiB: 22_000}}
	filling := sample{Space: cluster.Space{Volumes: map[string]cluster.DataUse{"other": {Filling: true}}}}
	source := sample{Space: cluster.Space{Volumes: map[string]cluster.DataUse{id("data"): {UsedMiB: 20_000}}}}
	for name, c := range map[string]struct {
		to           string
		first, other sample
		changes      bool
	}{
		"the data would fill it": {first: tight, other: filling, changes: true},
		"it is filling up":       {first: filling, changes: true},
		"no other is better":     {first: tight, other: tight},
		"the operator named it":  {to: id("n2"), first: tight},
	} {
		f := newFixture(t)
		m, err := f.begin(Request{Instance: id("db"), To: c.to})
		require.NoError(t, err)
		samples := map[string]sample{m.From: source, id("n2"): c.other, id("n3"): c.other}
		samples[m.To] = c.first
		var s session
		s.Store, s.id, s.Statistics = f.db, m.ID, func(node string) (sample, bool) { return samples[node], true }
		opened, err := s.change(t.Context(), m, s.open)
		if err != nil || opened.Attempt == "" || (opened.To != m.To) != c.changes {
			t.Errorf("%s: the target was %s; got %+v, %v", name, m.To, opened, err)
		}
	}
}

func TestTargetsFollowTheArchitecture(t *testing.T) {
	f := newFixture(t)
	f.node(2, func(n *cluster.Node) { n.Architecture, n.Capacity.MemoryMiB = cluster.ARM64, 100_000 })
	if m, err := f.begin(Request{Instance: id("db")}); err != nil || m.To != id("n3") {
		t.Errorf("the data goes to %s, and not to the amd64 node: %v", m.To, err)
	}
	f.volume("idle", func(v *cluster.Volume) { v.State = cluster.VolumeAvailable })
	spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Volumes: []cluster.VolumeSpec{{Volume: "idle", Target: "/idle"}}}
	put(f, state.Jobs.Table, cluster.Job{ID: id("job"), Name: "job", Tenant: tenant, Recipe: cluster.Recipe{Spec: spec, Image: &cluster.ImageContent{}}}, nil)
	if _, err := f.begin(Request{Volume: id("idle"), To: id("n2")}); err == nil || !strings.Contains(err.Error(), "of another architecture") {
		t.Errorf("the volume of a job with an amd64 upload: %v", err)
	}
}
