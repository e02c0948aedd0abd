package restore_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

const tenant = "11111111-1111-4111-8111-111111111111"

// world has the real use cases, loops and store. It plays the reconciler and the nodes a and b.
// Data is a string for each volume, and for the VOLUME directory of each instance.
type world struct {
	*testing.T
	db     *store.DB
	env    loop.Env
	resign func() // ends the loops

	mu       sync.Mutex
	data     map[string]string            // by the id of a volume or instance
	copies   map[string]map[string]string // snapshots and backups: their data by the id of a part
	restored map[string]bool
	running  map[string]bool
	writes   int
	// the ids of the volumes and instances of which every node has a copy from before a loss
	superseded []string
	// fault, if not nil, is called before and after each task's work, and may fail it.
	fault func(request task.Request, after bool) error
}

func inWorld(t *testing.T, story func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		w := &world{T: t, db: db, data: map[string]string{}, copies: map[string]map[string]string{}, restored: map[string]bool{}}
		w.running = map[string]bool{}
		w.env = loop.Env{Store: db, Logger: slog.New(slog.DiscardHandler), Tasks: w.run}
		w.env.Unseal = func(cluster.Repository) (task.Repository, error) { return task.Repository{}, nil }
		w.must(func(tx store.Tx) (err error) {
			for _, id := range []string{"a", "b"} {
				err = errors.Join(err, state.Nodes.Put(tx, cluster.Node{
					ID:       id,
					State:    cluster.NodeReady,
					Roles:    []cluster.NodeRole{cluster.Compute},
					Kinds:    []cluster.Kind{cluster.KindContainer},
					Features: cluster.Features(),
				}))
			}
			return errors.Join(err,
				looptest.PutTenant(tx, cluster.Tenant{ID: tenant, Name: "red", SubnetBits: 24, Quota: cluster.NoQuota()}),
				state.Repositories.Put(tx, cluster.Repository{ID: tenant, Tenant: tenant}))
		})
		w.lead()
		defer func() { w.resign() }()
		story(w)
	})
}

func (w *world) lead() {
	w.resign = looptest.Lead(w, w.env, restore.Run, snapshot.Run, snapshot.Collect)
}

func (w *world) try(change func(store.Tx) error) error {
	_, err := w.db.Update(w.Context(), change)
	return err
}

func (w *world) must(change func(store.Tx) error) {
	w.Helper()
	w.ok(w.try(change))
}

func (w *world) ok(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) refused(err error, text string) {
	w.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		w.Fatalf("the error is %v, want one with %q", err, text)
	}
}

func (w *world) fail(fault func(request task.Request, after bool) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fault = fault
}

// run is the nodes' side of a task, which takes a second.
func (w *world) run(ctx context.Context, node string, request task.Request, _ task.Report) (result task.Result, err error) {
	if request.SetAside != nil {
		return w.setAside(*request.SetAside), nil
	}
	if loop.Sleep(ctx, time.Second); ctx.Err() != nil {
		return result, task.Interrupted(ctx.Err())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	fault := func(after bool) error {
		repeated := request.Restore != nil && w.restored[request.Key]
		if w.fault == nil || repeated {
			return nil
		}
		return w.fault(request, after)
	}
	lostAnswer := fault(true)
	if err := fault(false); err != nil {
		return result, err
	}
	switch {
	case request.Snapshot != nil:
		result.Parts, result.Taken = w.capture(request.Snapshot.ID, request.Snapshot.Capture), time.Now()
		w.copies[request.Snapshot.ID]["node"] = node
	case request.DeleteSnapshot != nil:
		delete(w.copies, request.DeleteSnapshot.ID)
	case request.Restore != nil && !w.restored[request.Key]:
		w.restore(*request.Restore)
	case request.Collect != nil:
		for id, parts := range w.copies {
			if parts["node"] == node {
				result.Stock.Snapshots = append(result.Stock.Snapshots, id)
			}
		}
	}
	return result, lostAnswer
}

func (w *world) setAside(request task.SetAside) (result task.Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range w.superseded {
		if slices.Contains(request.Instances, id) {
			return task.Result{Refusal: "it has the instance"}
		}
		if request.Deletions[id] != "" {
			result.Kept = append(result.Kept, id)
		}
	}
	return result
}

func (w *world) capture(id string, what task.Capture) []cluster.Part {
	parts, copied := slices.Clone(what.Volumes), map[string]string{}
	for k := range parts {
		parts[k].ID = parts[k].Volume
	}
	if what.Instance != "" {
		parts = append(parts, cluster.Part{ID: what.Instance, Role: cluster.PartImageVolume, Target: "/db", Content: cluster.ContentFiles, SizeMiB: 1})
	}
	for _, part := range parts {
		if copied[part.ID] = w.data[part.ID]; copied[part.ID] == "" {
			w.Errorf("a capture has %+v, which has no data", part)
		}
	}
	if w.copies[id] == nil {
		w.copies[id] = copied
	}
	return parts
}

// restore checks that nothing runs with a target, and that a rollback has kept the last write.
func (w *world) restore(request task.Restore) {
	view := w.db.Latest()
	row, _ := state.Restores.Get(view, request.ID)
	for _, part := range request.Parts {
		target, users := request.Instance, []string{request.Instance}
		if part.Volume != "" {
			v, _ := state.Volumes.Get(view, part.Volume)
			target, users = part.Volume, v.Users()
		}
		for _, id := range users {
			if w.running[id] {
				w.Errorf("instance %s runs during a restore", state.InstanceName(view, id))
			}
		}
		if kept, has := w.copies[row.After][target]; row.After != "" && row.Intact && w.data[target] != "" && (!has || kept != w.data[target]) {
			w.Errorf("the snapshot before a rollback has %q, and %q is replaced", kept, w.data[target])
		}
		if w.data[target] = w.copies[request.Source.ID()][part.ID]; w.data[target] == "" {
			w.Errorf("the source of a restore lacks %+v", part)
		}
	}
	w.restored[request.ID] = true
}

// reconcile takes one step for each instance and volume. Running instances write.
func (w *world) reconcile() {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range slices.Collect(state.Instances.All(w.db.Latest())) {
		w.must(func(tx store.Tx) error {
			i, _ := state.Instances.Get(tx, i.ID)
			return w.step(tx, i)
		})
	}
	for _, v := range slices.Collect(state.Volumes.By(w.db.Latest(), state.ByState, string(cluster.VolumeDeleting))) {
		w.must(func(tx store.Tx) error { return state.Volumes.Remove(tx, v) })
	}
}

func (w *world) step(tx store.Tx, i cluster.Instance) (err error) {
	volumes := slices.Collect(state.Volumes.By(tx, state.ByInstance, i.ID))
	_, gated := state.RestoreOf(tx, i)
	if w.running[i.ID] {
		w.writes++
		w.data[i.ID] = fmt.Sprint(w.writes)
		for _, v := range volumes {
			w.data[v.ID] = fmt.Sprint(w.writes)
		}
	}
	var next cluster.State
	switch {
	case i.State == cluster.Deleting:
		delete(w.running, i.ID)
		return errors.Join(state.LeaveVolumes(tx, i), state.Instances.Remove(tx, i))
	case i.State == cluster.Stopping, i.State == cluster.Pending && i.Desired == cluster.WantStopped:
		delete(w.running, i.ID)
		next = cluster.Stopped
	case i.Desired == cluster.WantStopped && !state.Ended(i.State):
		next = cluster.Stopping
	case i.State == cluster.Pending:
		if i.Node = state.PlacementRequest(tx, i, state.Company{}).Node; i.Node == "" {
			i.Node = subject.ChooseNode(tx, cluster.FeatureSnapshots, nil, i)
		}
		for _, v := range volumes {
			v.Node = i.Node
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
		next = cluster.Scheduled
	case i.State == cluster.Scheduled && !gated:
		for _, v := range volumes {
			if v.Made && w.data[v.ID] == "" {
				w.Errorf("instance %s starts without the data of volume %s", i.Name, state.VolumeName(v))
			}
			if !v.Made {
				w.data[v.ID], v.Made = "new", true
				err = errors.Join(err, state.Volumes.Put(tx, v))
			}
		}
		if w.data[i.ID] == "" {
			w.data[i.ID] = "new"
		}
		next, i.Bound, i.ImageVolumes, w.running[i.ID] = cluster.Active, true, cluster.HasImageVolumes, true
	default:
		return nil
	}
	state.Enter(&i, next, "", time.Now())
	return errors.Join(err, state.Instances.Put(tx, i))
}

func (w *world) pass(seconds int) {
	for range seconds {
		w.reconcile()
		time.Sleep(1001 * time.Millisecond)
	}
	synctest.Wait()
}

func (w *world) createVolume(name string) error {
	v := cluster.Volume{ID: uuid.NewString(), Name: name, Tenant: tenant, State: cluster.VolumeAvailable, SizeMiB: 10}
	return w.try(func(tx store.Tx) error { return state.Volumes.Add(tx, v) })
}

// createInstance creates a container that shares the named volumes, and has an unnamed one.
func (w *world) createInstance(name string, volumes ...string) error {
	spec := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "postgres", Volumes: []cluster.VolumeSpec{{SizeMiB: 5, Target: "/own"}}}
	for _, volume := range volumes {
		spec.Volumes = append(spec.Volumes, cluster.VolumeSpec{Volume: volume, Target: "/" + volume, Shared: true})
	}
	return w.try(func(tx store.Tx) error {
		template, err := w.env.Site.TemplateOf(tx, tenant, cluster.Recipe{Spec: spec.WithDefaults()})
		if err != nil {
			return err
		}
		template.Instance.Name = name
		batch, err := state.Admit(tx, template)
		if err == nil {
			_, err = state.Unfold(tx, batch.ID, false)
		}
		return err
	})
}

// withDatabase runs the instance db with the volume data, and takes the snapshot first.
func (w *world) withDatabase() {
	w.ok(errors.Join(w.createVolume("data"), w.createInstance("db", "data")))
	w.pass(4)
	w.ok(w.snapshot(snapshot.Request{Name: "first", Instance: "db"}))
	w.pass(4)
}

func (w *world) snapshot(request snapshot.Request) error {
	return w.try(func(tx store.Tx) error { _, err := snapshot.Create(tx, w.env.Site, tenant, request); return err })
}

func (w *world) deleteSnapshot(name string) error {
	return w.try(func(tx store.Tx) error {
		s, err := state.Snapshots.Find(tx, tenant, name)
		if err != nil {
			return err
		}
		return snapshot.Delete(tx, &s)
	})
}

// backUp records a finished backup of an instance.
func (w *world) backUp(name, instance string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.try(func(tx store.Tx) error {
		live, err := subject.OfInstance(tx, w.instance(instance), nil)
		if err != nil {
			return err
		}
		b := cluster.Backup{ID: uuid.NewString(), Name: name, Tenant: tenant, Repository: tenant, State: cluster.CopyReady, Subject: live.Subject}
		b.Parts, b.Taken = w.capture(b.ID, live.Capture), time.Now()
		return state.Backups.Add(tx, b)
	})
}

// rollBack rolls back the instance or the volume with a name.
func (w *world) rollBack(name string, request restore.Request) (r cluster.Restore, err error) {
	err = w.try(func(tx store.Tx) error {
		v, err := state.Volumes.Find(tx, tenant, name)
		target := subject.VolumeTarget(v)
		if err != nil {
			i, err := state.Instances.Find(tx, tenant, name)
			if target = subject.InstanceTarget(tx, i); err != nil {
				return err
			}
		}
		r, err = restore.RollBack(tx, tenant, target, request)
		return err
	})
	return r, err
}

func (w *world) createFrom(name, ref string) error {
	return w.try(func(tx store.Tx) error {
		_, _, err := restore.CreateInstance(tx, w.env.Site, tenant, ref, name)
		return err
	})
}

func (w *world) change(name string, change func(*cluster.Instance)) error {
	return w.try(func(tx store.Tx) error {
		i, err := state.Instances.Find(tx, tenant, name)
		if err != nil {
			return err
		}
		change(&i)
		return state.Instances.Put(tx, i)
	})
}

func stopped(i *cluster.Instance) {
	if i.Desired == cluster.WantActive {
		i.Desired = cluster.WantStopped
	}
}

func deleted(i *cluster.Instance) { state.WantDeleted(i, time.Now()) }

func (w *world) setNode(id string, to cluster.NodeState, evacuated bool) {
	w.must(func(tx store.Tx) error {
		n, _ := state.Nodes.Get(tx, id)
		n.State, n.Evacuated = to, evacuated
		return state.Nodes.Put(tx, n)
	})
}

// lose simulates `evacuate --lost`.
func (w *world) lose(node string) {
	w.setNode(node, cluster.NodeMissing, true)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.must(func(tx store.Tx) (err error) {
		for _, v := range slices.Collect(state.Volumes.By(tx, state.ByNode, node)) {
			delete(w.data, v.ID)
			err = errors.Join(err, state.LoseVolume(tx, v, node))
		}
		for _, s := range slices.Collect(state.Snapshots.By(tx, state.ByNode, node)) {
			err = errors.Join(err, state.LoseSnapshot(tx, s, node))
		}
		for _, i := range slices.Collect(state.Instances.By(tx, state.ByNode, node)) {
			delete(w.data, i.ID)
			delete(w.running, i.ID)
			if state.LeaveNode(&i); !state.Ended(i.State) {
				state.Enter(&i, cluster.Failed, "lost", time.Now())
			}
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
		return err
	})
}

func (w *world) instance(name string) cluster.Instance {
	i, _ := state.Instances.Find(w.db.Latest(), tenant, name)
	return i
}

func (w *world) volume(name string) cluster.Volume {
	v, _ := state.Volumes.Find(w.db.Latest(), tenant, name)
	return v
}

func (w *world) expect(instance string, want cluster.State) {
	w.Helper()
	if got := w.instance(instance).State; got != want {
		w.Fatalf("instance %s is %s, want %s; restores: %+v", instance, got, want, slices.Collect(state.Restores.All(w.db.Latest())))
	}
}

// expectRestore compares the state of a restore, and returns it.
func (w *world) expectRestore(id string, want cluster.CopyState, finished bool) cluster.Restore {
	w.Helper()
	r, _ := state.Restores.Get(w.db.Latest(), id)
	if r.State != want || r.Finished.IsZero() == finished {
		w.Fatalf("the restore is %+v, want %s, finished %t", r, want, finished)
	}
	return r
}

// expectData compares a volume's data with a copy of the volume "data".
func (w *world) expectData(volume, ref string) {
	w.Helper()
	c, err := subject.Find(w.db.Latest(), tenant, ref)
	w.ok(err)
	w.mu.Lock()
	defer w.mu.Unlock()
	at := slices.IndexFunc(c.Parts, func(p cluster.Part) bool { return p.Name == "data" })
	if got, want := w.data[w.volume(volume).ID], w.copies[c.Source.ID()][c.Parts[at].ID]; got != want {
		w.Fatalf("volume %s has %q, want %q of %s", volume, got, want, ref)
	}
}

// expectSnapshots compares the snapshots, each as NAME:STATE without the time in its name.
func (w *world) expectSnapshots(want ...string) {
	w.Helper()
	var got []string
	for s := range state.Snapshots.All(w.db.Latest()) {
		got = append(got, strings.TrimRight(s.Name, "-0123456789")+":"+string(s.State))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.Fatalf("the snapshots are %v, want %v", got, want)
	}
}

// onNodes lists the snapshots that nodes have.
func (w *world) onNodes() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.copies)), func(id string) bool { return w.copies[id]["node"] == "" })
}
