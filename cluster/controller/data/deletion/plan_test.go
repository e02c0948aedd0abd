package deletion

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/require"
)

type world struct {
	*testing.T
	db     *store.DB
	tenant cluster.Tenant
	now    time.Time
}

func newWorld(t *testing.T) *world {
	db := looptest.Open(t)
	w := &world{t, db, cluster.Tenant{ID: uuid.NewString(), Name: "blue", SubnetBits: cluster.DefaultSubnetBits, Quota: cluster.NoQuota()}, time.Now()}
	w.change(func(tx store.Tx) error {
		here := cluster.Node{ID: "here", State: cluster.NodeReady, Features: cluster.Features(), Storages: []cluster.Storage{cluster.StorageCeph}}
		return errors.Join(looptest.PutTenant(tx, w.tenant),
			state.ClaimName(tx, state.TenantClaim("blue"), w.tenant.ID, "tenant", "blue"),
			state.Nodes.Put(tx, here), state.Nodes.Put(tx, cluster.Node{ID: "away", Hostname: "node-2", State: cluster.NodeMissing}))
	})
	return w
}

func (w *world) change(change func(store.Tx) error) {
	w.Helper()
	require.NoError(w, w.transact(w.Context(), change))
}

func (w *world) transact(ctx context.Context, change func(store.Tx) error) error {
	_, err := w.db.Update(ctx, change)
	return err
}

// deleted records a volume of 10 MiB that was deleted some hours ago, and is kept for 24.
func (w *world) deleted(name, node string, hours time.Duration) cluster.Deletion {
	v := cluster.Volume{ID: uuid.NewString(), Name: name, Tenant: w.tenant.ID, SizeMiB: 10, Content: cluster.ContentDisk, Made: true, Owner: "shop"}
	if node == inCeph {
		v.Storage = cluster.StorageCeph
	}
	d := cluster.Deletion{ID: uuid.NewString(), Tenant: v.Tenant, Node: node, Subject: cluster.Subject{Volumes: []cluster.Volume{v}}, Deleted: w.now.Add(-hours * time.Hour)}
	d.Parts = []cluster.Part{{Role: cluster.PartVolume, Volume: v.ID, Content: v.Content, Storage: v.Storage, SizeMiB: v.SizeMiB}}
	d.Expires = d.Deleted.Add(24 * time.Hour)
	w.change(func(tx store.Tx) error { return state.Deletions.Put(tx, d) })
	return d
}

func (w *world) plans(want ...string) {
	w.Helper()
	var got []string
	for _, s := range plan(w.db.Latest(), w.now).steps {
		d, _ := state.Deletions.Get(w.db.Latest(), s.id)
		got = append(got, fmt.Sprintf("%s %s", map[bool]string{false: "purge", true: "forget"}[s.forget], d.Subject.Volumes[0].Name))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.Errorf("got %q, want %q", got, want)
	}
}

func (w *world) undelete(request Request) (Result, error) {
	request.Tenant = w.tenant.ID
	return Undelete(w.Context(), w.transact, state.Site{}, request)
}

func TestExpiry(t *testing.T) {
	w := newWorld(t)
	young := w.deleted("young", "here", 23)
	w.deleted("waits", "away", 1)
	w.deleted("old", "here", 25)
	w.deleted("old-in-ceph", inCeph, 25)
	w.deleted("old-away", "away", 25)
	w.deleted("of-removed-node", "removed", 1)
	w.plans("forget of-removed-node", "forget old-away", "purge old", "purge old-in-ceph")
	if due := plan(w.db.Latest(), w.now).due; !due.Equal(young.Expires) {
		t.Errorf("due at %s", due)
	}
	_, err := w.undelete(Request{Noun: "volume", Ref: "old"})
	require.NoError(t, err)
	w.plans("forget of-removed-node", "forget old-away", "purge old-in-ceph")
}

func TestBoundsPurgeTheOldest(t *testing.T) {
	w := newWorld(t)
	for hours := range time.Duration(4) {
		w.deleted(fmt.Sprint("age-", int(hours)), "here", hours)
	}
	w.plans()
	w.change(func(tx store.Tx) error {
		return state.SetAllowances(tx, w.tenant.ID, map[string]cluster.Limit{"stored_deletions": 3})
	})
	w.plans("purge age-3")
	for quota, want := range map[cluster.Limit][]string{2: {"purge age-2", "purge age-3"}, 1: {"purge age-1", "purge age-2", "purge age-3"}} {
		w.tenant.Quota.DiskMiB = quota
		w.change(func(tx store.Tx) error { return state.Tenants.Put(tx, w.tenant) })
		w.plans(want...)
	}
}

// A volume fills the quota. It is deleted by mistake, and so are its empty successors.
func TestSuccessorsDoNotPurgeTheRealData(t *testing.T) {
	for node, successors := range map[string]int{"here": 9, inCeph: 1} {
		w := newWorld(t)
		w.tenant.Quota.DiskMiB = 10
		w.change(func(tx store.Tx) error { return state.Tenants.Put(tx, w.tenant) })
		w.deleted("real", node, 2)
		for range successors {
			w.deleted("empty", node, 1)
		}
		w.plans()
		w.deleted("empty", node, 0)
		w.plans("purge real")
	}
}

func TestDeletedTenantsDataIsErased(t *testing.T) {
	w := newWorld(t)
	local, shared := w.deleted("local", "here", 1), w.deleted("shared", inCeph, 1)
	w.change(func(tx store.Tx) error { _, err := state.DeleteTenant(tx, w.tenant); return err })
	erased := make(chan string, 2)
	env := loop.Env{Store: w.db, Logger: slog.New(slog.DiscardHandler)}
	env.Tasks = func(_ context.Context, node string, r task.Request, _ task.Report) (task.Result, error) {
		erased <- fmt.Sprint(node, r.Purge.Local, r.Purge.Ceph)
		return task.Result{}, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- Run(ctx, env) }()
	require.NoError(t, loop.Follow(ctx, env, func(context.Context) (time.Time, error) {
		if state.Deletions.Len(w.db.Latest()) == 0 {
			cancel()
		}
		return time.Time{}, nil
	}, state.Deletions))
	require.NoError(t, <-ended)
	got := []string{<-erased, <-erased}
	if !slices.Contains(got, "here["+local.ID+"] []") || !slices.Contains(got, "here[] ["+shared.Parts[0].Volume+"]") {
		t.Errorf("tasks: %q", got)
	}
}

func TestUnsettledStoreErasesNothingInCeph(t *testing.T) {
	w := newWorld(t)
	d := w.deleted("data", inCeph, 25)
	w.change(func(tx store.Tx) error { return errors.Join(Purge(tx, &d), state.Unsettle(tx, "here")) })
	if p := plan(w.db.Latest(), w.now); len(p.erasing) > 0 {
		t.Errorf("got %+v", p)
	}
}

func TestUnsettledStoreExtendsDeletionsInCeph(t *testing.T) {
	w := newWorld(t)
	d := w.deleted("data", inCeph, 25)
	w.change(func(tx store.Tx) error { return state.Unsettle(tx, "here") })
	for _, s := range plan(w.db.Latest(), w.now).steps {
		w.change(s.take)
	}
	w.plans()
	if d, _ = state.Deletions.Get(w.db.Latest(), d.ID); d.Purging || d.Expires.Sub(w.now) < 24*time.Hour {
		t.Errorf("got %+v", d)
	}
}

func TestUndeleteInCeph(t *testing.T) {
	w := newWorld(t)
	w.deleted("data", inCeph, 2)
	newest := w.deleted("data", inCeph, 1)
	_, err := w.undelete(Request{Noun: "volume", Ref: "data"})
	v, _ := state.Volumes.Find(w.db.Latest(), w.tenant.ID, "data")
	if err != nil || v.ID != newest.Parts[0].Volume || v.State != cluster.VolumeAvailable || !v.Made || v.Owner != "shop" || state.Deletions.Has(w.db.Latest(), newest.ID) {
		t.Fatalf("got %+v, %v", v, err)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	w := newWorld(t)
	w.deleted("far", "away", 1)
	w.deleted("large", "here", 1)
	w.deleted("taken", "here", 1)
	w.tenant.Quota.DiskMiB = 9
	w.change(func(tx store.Tx) error {
		taken := cluster.Volume{ID: uuid.NewString(), Name: "taken", Tenant: w.tenant.ID}
		return errors.Join(state.Tenants.Put(tx, w.tenant), state.Volumes.Add(tx, taken))
	})
	before := w.db.Latest().Revision()
	for request, want := range map[Request]error{
		{Noun: "volume", Ref: "far"}:                           cluster.ErrConflict,
		{Noun: "volume", Ref: "large"}:                         cluster.ErrOverQuota,
		{Noun: "volume", Ref: "taken"}:                         cluster.ErrExists,
		{Noun: "volume", Ref: "none"}:                          cluster.ErrNotFound,
		{Noun: "instance", Ref: "large"}:                       cluster.ErrNotFound,
		{Noun: "volume", Ref: "large", As: "No name"}:          cluster.ErrInvalid,
		{Noun: "volume", Ref: "taken", As: "a", Replace: true}: cluster.ErrInvalid,
	} {
		if _, err := w.undelete(request); !errors.Is(err, want) || w.db.Latest().Revision() != before {
			t.Errorf("%+v: got %v, want %v", request, err, want)
		}
	}
}

func TestCoveredDataIsNotConsumed(t *testing.T) {
	w := newWorld(t)
	old := cluster.Instance{ID: uuid.NewString(), Name: "db", Tenant: w.tenant.ID, Kind: cluster.KindContainer}
	old.Spec = cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "db"}
	v := cluster.Volume{ID: uuid.NewString(), Name: "rows", Tenant: old.Tenant, State: cluster.VolumeAvailable, SizeMiB: 1, Made: true, Node: "here"}
	mounted := v
	mounted.SetMounts([]cluster.VolumeMount{{Instance: old.ID, Place: cluster.VolumePlace{Target: "/rows"}}})
	d := cluster.Deletion{ID: uuid.NewString(), Tenant: old.Tenant, Node: "here", Subject: cluster.Subject{Instance: &old, Volumes: []cluster.Volume{mounted}}}
	for _, target := range []string{"/rows", "/rows-log"} {
		d.Parts = append(d.Parts, cluster.Part{ID: target, Role: cluster.PartImageVolume, Target: target, Content: cluster.ContentFiles})
	}
	w.change(func(tx store.Tx) error { return errors.Join(state.Volumes.Add(tx, v), state.Deletions.Put(tx, d)) })
	for _, step := range []struct{ as, target, volumesUser string }{{"", "/rows-log", "db"}, {"hidden", "/rows", "db"}} {
		result, err := w.undelete(Request{Noun: "instance", Ref: "db", As: step.as})
		require.NoError(t, err)
		r := result.Restore
		v, _ = state.Volumes.Get(w.db.Latest(), v.ID)
		if len(r.Parts) != 1 || r.Parts[0].Target != step.target || len(r.Warnings) != 1 || state.InstanceName(w.db.Latest(), v.Instance) != step.volumesUser {
			t.Fatalf("as %q: %+v; volume %+v", step.as, r, v)
		}
		r.Finished = w.now
		w.change(func(tx store.Tx) error { return errors.Join(subject.Consume(tx, r), state.Restores.Put(tx, r)) })
	}
	if d, _ = state.Deletions.Get(w.db.Latest(), d.ID); !d.Purging {
		t.Errorf("left: %+v", d)
	}
}

func TestReplacedDataDoesNotPurgeWhatIsUndeleted(t *testing.T) {
	w := newWorld(t)
	wanted := w.deleted("data", "here", 2)
	for range 11 { // with the present volume, they fill the allowance
		w.deleted("old", "here", 3)
	}
	w.deleted("older", "here", 4)
	present := cluster.Volume{ID: uuid.NewString(), Name: "data", Tenant: w.tenant.ID, SizeMiB: 10, State: cluster.VolumeAvailable}
	w.tenant.Quota.DiskMiB = 12
	w.change(func(tx store.Tx) error {
		return errors.Join(state.Tenants.Put(tx, w.tenant), state.Volumes.Add(tx, present))
	})
	steps := 0
	slowly := func(ctx context.Context, change func(store.Tx) error) error {
		if steps++; steps == 2 { // the present volume is gone, and the loop comes first
			w.change(func(tx store.Tx) error { return state.Volumes.Remove(tx, present) })
			w.deleted("data", "here", 0)
			w.plans("purge older")
		}
		return w.transact(ctx, change)
	}
	result, err := Undelete(w.Context(), slowly, state.Site{}, Request{Tenant: w.tenant.ID, Noun: "volume", Ref: "data", Replace: true})
	if err != nil || steps != 2 || result.Restore.Source.Deletion != wanted.ID {
		t.Errorf("got %+v, %v", result, err)
	}
}

func TestInstanceIsNotUndeletedAwayFromItsVolume(t *testing.T) {
	w := newWorld(t)
	i := cluster.Instance{ID: uuid.NewString(), Name: "db", Tenant: w.tenant.ID, Kind: cluster.KindContainer, Desired: cluster.WantActive}
	i.Spec = cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "db"}
	v := cluster.Volume{ID: uuid.NewString(), Name: "rows", Tenant: i.Tenant, State: cluster.VolumeAttached, SizeMiB: 1, Made: true, Node: "away"}
	v.SetMounts([]cluster.VolumeMount{{Instance: i.ID, Place: cluster.VolumePlace{Target: "/rows"}}})
	d := cluster.Deletion{ID: uuid.NewString(), Tenant: i.Tenant, Node: "here", Subject: cluster.Subject{Instance: &i, Volumes: []cluster.Volume{v}}}
	d.Parts = []cluster.Part{{ID: "0", Role: cluster.PartImageVolume, Target: "/log", Content: cluster.ContentFiles}}
	w.change(func(tx store.Tx) error {
		return errors.Join(state.Instances.Put(tx, i), state.Volumes.Add(tx, v), state.Deletions.Put(tx, d))
	})
	before := w.db.Latest().Revision()
	if _, err := w.undelete(Request{Noun: "instance", Ref: "db", Replace: true}); !errors.Is(err, cluster.ErrConflict) || w.db.Latest().Revision() != before {
		t.Errorf("got %v, want a refusal that changes nothing", err)
	}
	_, err := w.undelete(Request{Noun: "instance", Ref: "db", As: "old"})
	require.NoError(t, err)
}

// A lost node has returned with a volume whose restore has failed.
func TestUndeleteReplacesAFailedRestore(t *testing.T) {
	w := newWorld(t)
	present := w.deleted("data", "here", 1).Subject.Volumes[0]
	failed := cluster.Restore{ID: "failed", Tenant: w.tenant.ID, State: cluster.CopyFailed}
	present.State, present.Node, present.Made, present.Restoring = cluster.VolumeAvailable, "here", true, failed.ID
	w.change(func(tx store.Tx) error {
		return errors.Join(state.Restores.Add(tx, failed), state.Volumes.Add(tx, present))
	})
	if got := OfVolume(w.db.Latest(), state.Site{KeepDeleted: time.Hour}, present); got != Nothing {
		t.Errorf("the outlook of a volume without data is %d", got)
	}
	transact := func(ctx context.Context, change func(store.Tx) error) error {
		w.change(func(tx store.Tx) error { // as the reconciler would
			if v, _ := state.Volumes.Get(tx, present.ID); v.State == cluster.VolumeDeleting {
				return state.Volumes.Remove(tx, v)
			}
			return nil
		})
		return w.transact(ctx, change)
	}
	result, err := Undelete(t.Context(), transact, state.Site{}, Request{Tenant: w.tenant.ID, Noun: "volume", Ref: "data", Replace: true})
	if err != nil || result.Restore.Source.Deletion == "" || result.Restore.From != "deleted volume data" {
		t.Errorf("got %+v, %v", result.Restore, err)
	}
}

func TestDataOfAReturnedNodeIsPurgedLast(t *testing.T) {
	w := newWorld(t)
	w.deleted("newest", "here", 1)
	w.deleted("older", "here", 2)
	for name, age := range map[string]time.Duration{"returned": 3, "returned-first": 4} {
		d := w.deleted(name, "here", age)
		d.Superseded = true
		w.change(func(tx store.Tx) error { return state.Deletions.Put(tx, d) })
	}
	for quota, want := range map[cluster.Limit][]string{2: nil, 1: {"purge older"}} {
		w.tenant.Quota.DiskMiB = quota
		w.change(func(tx store.Tx) error { return state.Tenants.Put(tx, w.tenant) })
		w.plans(want...)
	}
	for rows, want := range map[cluster.Limit][]string{3: {"purge older"}, 2: {"purge older", "purge returned-first"}} {
		w.change(func(tx store.Tx) error {
			return state.SetAllowances(tx, w.tenant.ID, map[string]cluster.Limit{"stored_deletions": rows})
		})
		w.plans(want...)
	}
}

func TestRefusalNamesTheNode(t *testing.T) {
	w := newWorld(t)
	if err := checkNode(w.db.Latest(), w.deleted("far", "away", 1)); !strings.Contains(fmt.Sprint(err), "node node-2,") {
		t.Errorf("got %v", err)
	}
}

// The restores of an instance's volumes have failed on one node, and another has returned with the
// data.
func TestInstanceFollowsItsReturnedData(t *testing.T) {
	for _, logIsRestored := range []bool{false, true} {
		w := newWorld(t)
		i := cluster.Instance{ID: uuid.NewString(), Name: "db", Tenant: w.tenant.ID, Kind: cluster.KindVM, Node: "away"}
		i.Desired, i.State = cluster.WantActive, cluster.Scheduled
		failed := cluster.Restore{ID: "failed", Tenant: i.Tenant, State: cluster.CopyFailed, Node: "away"}
		for n, name := range []string{"data", "log"} {
			d := w.deleted(name, "here", 1)
			v := d.Subject.Volumes[0]
			v.State, v.Node = cluster.VolumeAttached, "away"
			v.SetMounts([]cluster.VolumeMount{{Instance: i.ID, Place: cluster.VolumePlace{Number: n}}})
			if name == "data" || !logIsRestored {
				v.Restoring, failed.Parts = failed.ID, append(failed.Parts, d.Parts...)
			}
			w.change(func(tx store.Tx) error { return state.Volumes.Add(tx, v) })
		}
		w.change(func(tx store.Tx) error {
			return errors.Join(state.Instances.Put(tx, i), state.Restores.Add(tx, failed))
		})
		before := w.db.Latest().Revision()
		_, err := w.undelete(Request{Noun: "volume", Ref: "data", Replace: true})
		if logIsRestored {
			if !errors.Is(err, cluster.ErrConflict) || w.db.Latest().Revision() != before {
				t.Errorf("got %v, want a refusal that changes nothing", err)
			}
			continue
		}
		require.NoError(t, err)
		i, _ = state.Instances.Get(w.db.Latest(), i.ID)
		if node := state.PlacementRequest(w.db.Latest(), i, state.Company{}).Node; i.State != cluster.Pending || node != "here" {
			t.Errorf("the instance is %s, and wants node %q", i.State, node)
		}
		result, err := w.undelete(Request{Noun: "volume", Ref: "log", Replace: true})
		if err != nil || result.Restore.Node != "here" {
			t.Errorf("got %+v, %v", result.Restore, err)
		}
	}
}
