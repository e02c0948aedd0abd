package lostnode

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

var midnight = time.Date(2026, 3, 4, 0, 0, 0, 0, time.UTC)

// world is a store with a tenant and a missing node.
type world struct {
	*testing.T
	db           *store.DB
	tenant, node string
}

func newWorld(t *testing.T) *world {
	db := looptest.Open(t)
	w := &world{t, db, uuid.NewString(), uuid.NewString()}
	w.update(func(tx store.Tx) error {
		return errors.Join(
			looptest.PutTenant(tx, cluster.Tenant{ID: w.tenant, Name: "blue", Quota: cluster.NoQuota()}),
			state.Restorations.Put(tx, state.Restoration{Key: "last", Of: midnight}),
			state.Nodes.Put(tx, cluster.Node{ID: w.node, Hostname: "old", State: cluster.NodeMissing}))
	})
	return w
}

func (w *world) update(change func(store.Tx) error) {
	w.Helper()
	looptest.Write(w, w.db, change)
}

// instance adds a container that has run on the node.
func (w *world) instance(name string, edits ...func(*cluster.Instance)) cluster.Instance {
	i := cluster.Instance{ID: uuid.NewString(), Name: name, Tenant: w.tenant, Kind: cluster.KindContainer, Node: w.node, Bound: true, Generation: 1}
	i.Desired, i.State, i.ImageVolumes = cluster.WantActive, cluster.Missing, cluster.NoImageVolumes
	for _, edit := range edits {
		edit(&i)
	}
	i.Spec.Kind = i.Kind
	w.update(func(tx store.Tx) error { return state.Instances.Put(tx, i) })
	return i
}

func vm(i *cluster.Instance) {
	i.Kind, i.Spec.Image, i.Image, i.Spec.Requirements.DiskMiB = cluster.KindVM, "linux", &cluster.ImageContent{}, 64
}

func stopped(i *cluster.Instance) { i.Desired, i.State = cluster.WantStopped, cluster.Stopped }

func withImageVolume(i *cluster.Instance) { i.ImageVolumes = cluster.HasImageVolumes }

// volume adds a volume with data on the node. user is the id of its instance, if any.
func (w *world) volume(name, user string, edits ...func(*cluster.Volume)) cluster.Volume {
	v := cluster.Volume{ID: uuid.NewString(), Name: name, Tenant: w.tenant, Node: w.node, Made: true, Content: cluster.ContentFiles, SizeMiB: 1}
	if v.State = cluster.VolumeAvailable; user != "" {
		v.State, v.Instance, v.Place.Target = cluster.VolumeAttached, user, "/"+name
	}
	for _, edit := range edits {
		edit(&v)
	}
	w.update(func(tx store.Tx) error { return state.Volumes.Add(tx, v) })
	return v
}

func inCeph(v *cluster.Volume) {
	v.Storage, v.Content, v.Node, v.Place.Target = cluster.StorageCeph, cluster.ContentDisk, "", ""
}

// backUp adds a backup of an instance's own data, if i is not nil, and of volumes.
func (w *world) backUp(hour int, i *cluster.Instance, volumes []cluster.Volume, edits ...func(*cluster.Backup)) cluster.Backup {
	b := cluster.Backup{ID: uuid.NewString(), Tenant: w.tenant, State: cluster.CopyReady, Taken: midnight.Add(time.Duration(hour) * time.Hour)}
	b.Name, b.Subject = fmt.Sprint("at-", hour), cluster.Subject{Instance: i, Volumes: volumes}
	switch {
	case i != nil && i.Kind == cluster.KindVM:
		b.Parts = append(b.Parts, cluster.Part{Role: cluster.PartRootDisk, Content: cluster.ContentDisk, SizeMiB: 64})
	case i != nil && i.ImageVolumes.Exist():
		b.Parts = append(b.Parts, cluster.Part{Role: cluster.PartImageVolume, Content: cluster.ContentFiles, Target: "/var/lib/db"})
	}
	for _, v := range volumes {
		b.Parts = append(b.Parts, cluster.Part{Role: cluster.PartVolume, Volume: v.ID, Content: v.Content, Storage: v.Storage, SizeMiB: v.SizeMiB})
	}
	for _, edit := range edits {
		edit(&b)
	}
	w.update(func(tx store.Tx) error { return state.Backups.Put(tx, b) })
	return b
}

func (w *world) abandon(restore bool) Report {
	w.Helper()
	report, err := Abandon(w.Context(), w.db, w.node, restore)
	require.NoError(w, err)
	return report
}

// expect compares the state of each instance and volume, and the backup that it waits for.
func (w *world) expect(want map[string]string) {
	w.Helper()
	r, got := w.db.Latest(), map[string]string{}
	from := func(id string) string {
		restore, _ := state.Restores.Get(r, id)
		if b, err := state.Backups.Get(r, restore.Source.Backup); err == nil {
			return " from " + b.Name
		}
		return ""
	}
	for i := range state.Instances.All(r) {
		got[i.Name] = string(i.State) + from(i.Restoring)
	}
	for v := range state.Volumes.All(r) {
		got[v.Name] = string(v.State) + from(v.Restoring)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		w.Errorf("(-want +got):\n%s", diff)
	}
}

func TestLostNodeIsRolledBackToTheLatestBackups(t *testing.T) {
	w := newWorld(t)
	db, guest, asleep := w.instance("db", withImageVolume), w.instance("guest", vm), w.instance("asleep", vm, stopped)
	data, loose := w.volume("data", db.ID), w.volume("loose", "")
	w.volume("cache", db.ID, func(v *cluster.Volume) { v.Ephemeral = true })
	w.instance("web")
	w.backUp(1, &db, []cluster.Volume{data})
	w.backUp(2, &db, []cluster.Volume{data})
	w.backUp(3, nil, []cluster.Volume{data})
	w.backUp(4, &db, []cluster.Volume{data}, func(b *cluster.Backup) { b.State = cluster.CopyFailed })
	w.backUp(5, &db, []cluster.Volume{data}, func(b *cluster.Backup) { b.Tenant = uuid.NewString() })
	w.backUp(6, &guest, nil)
	w.backUp(7, &asleep, nil)
	w.backUp(8, nil, []cluster.Volume{loose})

	report := w.abandon(true)
	for _, id := range report.Restores {
		if r, _ := state.Restores.Get(w.db.Latest(), id); r.Target == "" || r.From == "" {
			t.Errorf("restore %s is %+v", id, r)
		}
	}
	if len(report.Restores) != 5 || report.Restored != 5 || !report.Oldest.Equal(midnight.Add(2*time.Hour)) || len(report.Unrestored) > 0 {
		t.Errorf("got %+v", report)
	}
	want := map[string]string{
		"db": "pending from at-2", "data": "attached from at-2", "cache": "attached", "web": "pending",
		"guest": "pending from at-6", "asleep": "stopped from at-7", "loose": "available from at-8",
	}
	w.expect(want)
	if again := w.abandon(true); again.Restored != 0 || again.Unrestored != nil || len(again.Restores) != 5 {
		t.Errorf("a repetition reports %+v", again)
	}
	w.expect(want)
}

func TestDataWithoutABackupIsNamedAndNothingStartsEmpty(t *testing.T) {
	w := newWorld(t)
	w.instance("guest", vm)
	half := w.instance("half")
	saved := w.volume("saved", half.ID)
	unsaved := w.volume("unsaved", half.ID)
	w.backUp(1, &half, []cluster.Volume{saved})
	unsaved.ID = uuid.NewString() // a deleted volume of the same name
	w.backUp(2, nil, []cluster.Volume{unsaved})

	want := []string{"the disk of instance guest of tenant blue: it has no backup", "volume unsaved of tenant blue: it has no backup"}
	if diff := cmp.Diff(want, w.abandon(true).Unrestored); diff != "" {
		t.Error(diff)
	}
	w.expect(map[string]string{"guest": "stopped", "half": "failed", "saved": "attached from at-1", "unsaved": "lost"})
}

func TestRefusedRestoreDoesNotStopTheOthers(t *testing.T) {
	w := newWorld(t)
	broken, sound := w.instance("broken", vm), w.instance("sound", vm)
	w.backUp(1, &broken, nil, func(b *cluster.Backup) { b.Parts[0].Bytes = -1 })
	w.backUp(2, &sound, nil)
	if got := w.abandon(true).Unrestored; len(got) != 1 || !strings.Contains(got[0], "backup at-1 cannot be restored") {
		t.Errorf("unrestored: %q", got)
	}
	w.expect(map[string]string{"broken": "stopped", "sound": "pending from at-2"})
}

func TestRestoreAfterAPlainAbandon(t *testing.T) {
	w := newWorld(t)
	db := w.instance("db", withImageVolume)
	w.backUp(1, &db, []cluster.Volume{w.volume("data", db.ID)})
	w.abandon(false)
	w.expect(map[string]string{"db": "stopped", "data": "lost"})
	w.abandon(true)
	w.expect(map[string]string{"db": "pending from at-1", "data": "attached from at-1"})
}

func TestRestoreContinuesWhenItsNodeIsLostToo(t *testing.T) {
	w := newWorld(t)
	db := w.instance("db", withImageVolume)
	data := w.volume("data", db.ID)
	w.backUp(1, &db, []cluster.Volume{data})
	w.abandon(true)
	w.update(func(tx store.Tx) (err error) { // as if it had been placed on that node again
		db, _ = state.Instances.Get(tx, db.ID)
		data, _ = state.Volumes.Get(tx, data.ID)
		db.Node, db.State, data.Node = w.node, cluster.Scheduled, w.node
		for _, r := range slices.Collect(state.Restores.All(tx)) {
			r.Node, r.State = w.node, cluster.CopyFailed
			err = errors.Join(err, state.Restores.Put(tx, r))
		}
		return errors.Join(err, state.Instances.Put(tx, db), state.Volumes.Put(tx, data))
	})
	w.abandon(true)
	w.expect(map[string]string{"db": "pending from at-1", "data": "attached from at-1"})
	for r := range state.Restores.All(w.db.Latest()) {
		if r.Node != "" || r.State != cluster.CopyPending {
			t.Errorf("a restore is %s on node %q", r.State, r.Node)
		}
	}
}

func TestRelocate(t *testing.T) {
	w := newWorld(t)
	w.update(func(tx store.Tx) error {
		return errors.Join(
			state.Nodes.Put(tx, cluster.Node{ID: w.node, Hostname: "old", State: cluster.NodeReady}),
			state.Nodes.Put(tx, cluster.Node{ID: uuid.NewString(), Hostname: "first", State: cluster.NodeReady}),
			state.Repositories.Put(tx, cluster.Repository{ID: "child", Tenant: w.tenant, Parent: "vault"}),
			state.Repositories.Put(tx, cluster.Repository{ID: "vault", Name: "vault", Run: cluster.BackupRun{Number: 2}}),
			state.Snapshots.Put(tx, cluster.Snapshot{ID: uuid.NewString(), Tenant: w.tenant, Node: w.node, State: cluster.CopyReady}))
	})
	guest := w.instance("guest", vm, func(i *cluster.Instance) { i.Spec.Requirements.Hostname = "old" })
	kept, gone := w.volume("kept", guest.ID, inCeph), w.volume("gone", guest.ID, inCeph)
	w.volume("nowhere", "", inCeph)
	w.backUp(1, &guest, []cluster.Volume{kept, gone}, func(b *cluster.Backup) { b.Repository = "child" })
	w.backUp(2, &guest, []cluster.Volume{kept, gone}) // its tenant may have deleted it since

	got, err := Relocate(t.Context(), w.db, Site{InCeph: map[string]bool{kept.ID: true}, Hostname: "first", Repository: "vault"})
	require.NoError(t, err)
	want := Relocation{
		Report: Report{Restored: 2, Oldest: midnight.Add(time.Hour), Unrestored: []string{"volume nowhere of tenant blue: it has no backup"}},
		Kept:   1,
		Pinned: []string{"instance guest of tenant blue requires a node named old; join one with --name old --replace"},
	}
	got.Restores = nil
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	w.expect(map[string]string{"guest": "pending from at-1", "kept": "attached", "gone": "attached from at-1", "nowhere": "lost"})
	r := w.db.Latest()
	if nodes := slices.Collect(state.Nodes.All(r)); len(nodes) != 1 || nodes[0].State != cluster.NodeMissing || !nodes[0].Evacuated {
		t.Errorf("the nodes are %+v, want only old, as lost", nodes)
	}
	if vault, _ := state.Repositories.Last(r); !vault.ReadOnly || vault.Run.Unfinished() {
		t.Errorf("the repository is %+v", vault)
	}
	if snapshot, _ := state.Snapshots.Last(r); snapshot.State != cluster.CopyLost {
		t.Errorf("the snapshot is %s", snapshot.State)
	}
	if restoration, _ := state.LastRestoration(r); !restoration.Relocated {
		t.Error("the cluster does not wait to be settled")
	}
}

func TestRelocateWithoutCephRestoresDisksOnNodes(t *testing.T) {
	w := newWorld(t)
	disk := w.volume("disk", "", inCeph)
	w.backUp(1, nil, []cluster.Volume{disk})
	_, err := Relocate(t.Context(), w.db, Site{})
	require.NoError(t, err)
	w.expect(map[string]string{"disk": "available from at-1"})
	if restore, _ := state.Restores.Last(w.db.Latest()); restore.Parts[0].Storage == cluster.StorageCeph {
		t.Error("the disk is restored into Ceph")
	}
}

// All data is either being restored or reported as unrestored, and no instance can start without
// unrestored data.
func TestRandomNodes(t *testing.T) {
	for seed := range uint64(20) {
		w, random := newWorld(t), rand.New(rand.NewPCG(seed, 0))
		var instances []cluster.Instance
		var volumes []cluster.Volume
		for n := range 1 + random.IntN(30) {
			kinds := []func(*cluster.Instance){vm, withImageVolume, func(*cluster.Instance) {}}
			states := []func(*cluster.Instance){stopped, func(i *cluster.Instance) { i.State = cluster.Failed }, kinds[2], kinds[2]}
			i := w.instance(fmt.Sprintf("i%d.", n), kinds[random.IntN(3)], states[random.IntN(4)])
			var own []cluster.Volume
			for k := range random.IntN(4) {
				own = append(own, w.volume(fmt.Sprintf("v%d-%d.", n, k), i.ID))
			}
			if random.IntN(4) > 0 {
				w.backUp(n, &i, own[:random.IntN(len(own)+1)])
			}
			instances, volumes = append(instances, i), append(volumes, own...)
		}
		named := strings.Join(w.abandon(true).Unrestored, "\n")
		r := w.db.Latest()
		for _, old := range volumes {
			v, _ := state.Volumes.Get(r, old.ID)
			user, _ := state.Instances.Get(r, v.Instance)
			lost := strings.Contains(named, v.Name)
			if lost != (v.State == cluster.VolumeLost) || lost == (v.Restoring != "") || lost && !state.Ended(user.State) {
				t.Errorf("seed %d: volume %s is %s, its instance %s, restoring %q, named %t", seed, v.Name, v.State, user.State, v.Restoring, lost)
			}
		}
		for _, old := range instances {
			i, _ := state.Instances.Get(r, old.ID)
			had, lost := state.DataOutsideVolumes(old) != "", strings.Contains(named, i.Name)
			switch {
			case i.Node != "", had != (lost || i.Restoring != ""), lost && i.Desired != cluster.WantStopped,
				old.Desired == cluster.WantStopped && i.State != cluster.Stopped,
				old.State == cluster.Missing && !lost && lostVolume(r, i.ID, "") == "" && i.State != cluster.Pending:
				t.Errorf("seed %d: instance %s was %s and is %s, restoring %q, named %t", seed, i.Name, old.State, i.State, i.Restoring, lost)
			}
		}
	}
}

func TestOutdatedBackupIsNotRestoredUnasked(t *testing.T) {
	w := newWorld(t)
	w.backUp(1, nil, []cluster.Volume{w.volume("cache", "", func(v *cluster.Volume) { v.NoBackup = true })})
	if report := w.abandon(true); len(report.Unrestored) != 1 || report.Restored > 0 {
		t.Errorf("got %+v", report)
	}
	w.expect(map[string]string{"cache": "lost"})
}

func TestBackupsFromBeforeAWorkloadOptedOutAreNotRestored(t *testing.T) {
	w := newWorld(t)
	db := w.instance("db", withImageVolume, func(i *cluster.Instance) { i.Spec.Backup = new(false) })
	w.backUp(1, &db, []cluster.Volume{w.volume("data", db.ID)})
	if got := w.abandon(true); got.Restored != 0 || len(got.Unrestored) != 2 {
		t.Errorf("got %+v", got)
	}
	w.expect(map[string]string{"db": "stopped", "data": "lost"})
}

func TestEphemeralRootDiskIsRestoredAndNotRecreated(t *testing.T) {
	for _, storage := range []func(*cluster.Volume){inCeph, func(*cluster.Volume) {}} {
		w, id := newWorld(t), uuid.NewString()
		guest := w.instance("guest", func(i *cluster.Instance) { i.Kind, i.Spec.Volumes = cluster.KindVM, []cluster.VolumeSpec{{Volume: id}} })
		root := w.volume("root", guest.ID, storage, func(v *cluster.Volume) { v.ID, v.Ephemeral, v.Content = id, true, cluster.ContentDisk })
		w.backUp(1, nil, []cluster.Volume{root})
		_, err := Relocate(t.Context(), w.db, Site{})
		require.NoError(t, err)
		w.expect(map[string]string{"guest": "pending", "root": "attached from at-1"})
	}
}

func TestVolumesWithoutBackupsAreRecreatedOnlyBesideRestoredData(t *testing.T) {
	w := newWorld(t)
	db, guest, alone := w.instance("db"), w.instance("guest", vm), w.instance("alone")
	for _, i := range []cluster.Instance{db, guest, alone} {
		w.volume("cache-"+i.Name, i.ID, func(v *cluster.Volume) { v.ID, v.NoBackup = "00000000"+v.ID[8:], true })
	}
	w.backUp(1, &db, []cluster.Volume{w.volume("data", db.ID)})
	w.backUp(2, &guest, nil)
	if got := w.abandon(true).Unrestored; len(got) != 1 || !strings.Contains(got[0], "cache-alone") {
		t.Errorf("unrestored: %q", got)
	}
	w.expect(map[string]string{
		"db": "pending", "data": "attached from at-1", "cache-db": "attached",
		"guest": "pending from at-2", "cache-guest": "attached", "alone": "failed", "cache-alone": "lost",
	})
}

func TestSharedEgressConflictsWithTheIngress(t *testing.T) {
	w := newWorld(t)
	s := cluster.Service{ID: uuid.NewString(), Name: "shop", Tenant: w.tenant}
	s.Current.Spec.Ports = []cluster.PortSpec{{Port: 80, Published: 443, Protocol: cluster.TCP, Address: cluster.AtCNCI}}
	w.update(func(tx store.Tx) error { return state.Services.Put(tx, s) })
	w.update(func(tx store.Tx) error { return state.Ingress.Put(tx, cluster.Ingress{Nodes: []string{"a"}}) })
	if got := portConflicts(w.db.Latest()); len(got) != 1 || !strings.HasPrefix(got[0], "the ingress and service shop") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestRelocateToAnotherEgressMode(t *testing.T) {
	w := newWorld(t)
	w.instance("one", vm)
	w.instance("two", vm)
	for _, name := range []string{"shop", "blog"} {
		s := cluster.Service{ID: uuid.NewString(), Name: name, Tenant: w.tenant}
		s.Current.Spec.Ports = []cluster.PortSpec{{Port: 80, Published: 80, Protocol: cluster.TCP, Address: cluster.AtCNCI}}
		w.update(func(tx store.Tx) error { return state.Services.Put(tx, s) })
	}
	for _, shared := range []bool{true, false} {
		got, err := Relocate(t.Context(), w.db, Site{SharedPorts: shared, EgressChanged: true})
		require.NoError(t, err)
		if strings.Contains(fmt.Sprint(got.Unreachable), "both publish port 80") != shared {
			t.Errorf("shared %t: the warnings are %q", shared, got.Unreachable)
		}
		all := slices.Collect(state.Instances.All(w.db.Latest()))
		if a, b := all[0].FirstPort, all[1].FirstPort; (a != 0) != shared || (b != 0) != shared || (a != b) != shared {
			t.Errorf("shared %t: the blocks of ports begin at %d and %d", shared, a, b)
		}
	}
}
