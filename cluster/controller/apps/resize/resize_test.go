package resize

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// world is a store with one tenant and one node, whose tasks a test answers.
type world struct {
	*testing.T
	resizer
	tenant, node string
}

func newWorld(t *testing.T, answer func(task.Request) (task.Result, error)) world {
	db := looptest.Open(t)
	env := loop.Env{Store: db, Logger: slog.New(slog.DiscardHandler)}
	env.Tasks = func(_ context.Context, _ string, request task.Request, _ task.Report) (task.Result, error) {
		return answer(request)
	}
	w := world{t, resizer{env, loop.NewCalls(env)}, uuid.NewString(), uuid.NewString()}
	w.change(func(tx store.Tx) error {
		node := cluster.Node{ID: w.node, State: cluster.NodeReady, Features: cluster.Features(), Roles: []cluster.NodeRole{cluster.Compute}}
		return errors.Join(state.Nodes.Put(tx, node), looptest.PutTenant(tx, cluster.Tenant{ID: w.tenant, Quota: cluster.NoQuota()}))
	})
	return w
}

func (w world) change(do func(store.Tx) error) {
	w.Helper()
	looptest.Write(w, w.Store, do)
}

// Despite lost answers, refusals and restarts, the quota always covers the instance's actual size.
func TestAccountingUnderFaults(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		kind := []cluster.Kind{cluster.KindContainer, cluster.KindVM}[seed%2]
		id, running, faults := uuid.NewString(), int64(100), true // MiB; zero while it is stopped
		var w world
		row := func() cluster.Instance { i, _ := state.Instances.Get(w.Store.Latest(), id); return i }
		user := func() {
			switch i := row(); {
			case random.IntN(2) == 0 && !i.Resize.Pending():
				next := cluster.Resize{}
				if i.Resize != nil {
					next = *i.Resize
				}
				next.From, i.Resize, i.Spec.Requirements.MemoryMiB = i.Spec.Requirements.Size(), &next, 100*(1+random.Int64N(5))
				w.change(func(tx store.Tx) error { return state.Instances.Update(tx, i) })
			case random.IntN(3) > 0:
			case i.State == cluster.Active:
				i.State, running = cluster.Stopped, 0
				w.change(func(tx store.Tx) error { return state.Instances.Put(tx, i) })
			default:
				state.Restart(&i, time.Now())
				i.State, running = cluster.Active, i.Spec.Requirements.MemoryMiB
				w.change(func(tx store.Tx) error { return state.Instances.Put(tx, i) })
			}
		}
		w = newWorld(t, func(request task.Request) (result task.Result, err error) {
			switch to := request.Resize.To.MemoryMiB; {
			case faults && running != to && random.IntN(4) == 0:
				result.Refusal = "no room"
			case running != 0 && kind == cluster.KindContainer:
				running = to
			}
			result.Running = cluster.Resources{CPU: cluster.VCPU, MemoryMiB: running}
			if faults && random.IntN(2) == 0 {
				user()
			}
			if faults && random.IntN(3) == 0 {
				return task.Result{}, cluster.ErrUnavailable
			}
			return result, nil
		})
		first := cluster.Instance{ID: id, Tenant: w.tenant, Kind: kind, Node: w.node, State: cluster.Active, Desired: cluster.WantActive, Generation: 1}
		first.Spec.Requirements = cluster.Requirements{VCPUs: cluster.VCPU, MemoryMiB: running}
		w.change(func(tx store.Tx) error { return state.Instances.Add(tx, first) })
		for n := range 60 {
			if faults = n < 57; faults {
				user()
			}
			due, _ := state.Resizing(w.Store.Latest())
			for i := range due {
				if step, ok := planInstance(w.Store.Latest(), i); ok && (!faults || random.IntN(3) > 0) {
					_ = w.resize(t.Context(), step) // the next round repeats it
				}
			}
			usage, _ := state.Usages.Get(w.Store.Latest(), w.tenant)
			counted, i := usage.Usage.MemoryMiB, row()
			settled := counted == max(running, i.Spec.Requirements.MemoryMiB) && !i.Resize.Pending()
			if counted != i.Resources().MemoryMiB || counted < running || !faults && !settled {
				t.Fatalf("seed %d, step %d: %d MiB are counted for %d running; it has %d and %+v", seed, n, counted, running, i.Spec.Requirements.MemoryMiB, i.Resize)
			}
		}
	}
}

func TestDiskGrowsWhenNothingElseWritesIt(t *testing.T) {
	var during func() error
	w := newWorld(t, func(task.Request) (task.Result, error) { return task.Result{}, during() })
	i := cluster.Instance{ID: uuid.NewString(), Tenant: w.tenant, Node: w.node, State: cluster.Starting}
	v := cluster.Volume{ID: uuid.NewString(), Tenant: w.tenant, State: cluster.VolumeAttached, Content: cluster.ContentDisk, Instance: i.ID, Node: w.node, SizeMiB: 1}
	put := func() {
		w.change(func(tx store.Tx) error { return errors.Join(state.Volumes.Put(tx, v), state.Instances.Put(tx, i)) })
	}
	try := func(when string, growing bool) {
		t.Helper()
		if step, due := planVolume(w.Store.Latest(), v); due {
			_ = w.grow(t.Context(), step)
		}
		if v, _ = state.Volumes.Get(w.Store.Latest(), v.ID); v.Growing != growing {
			t.Fatalf("%s: %+v", when, v)
		}
	}
	put()
	w.change(func(tx store.Tx) error { return state.GrowVolume(tx, &v, 2) })
	during = func() error { return nil }
	try("while a start may create it with its old size", true)
	v.Made, v.Restoring = true, "restore"
	put()
	try("during a restore", true)
	if _, err := w.Store.Update(t.Context(), func(tx store.Tx) error { return state.GrowVolume(tx, new(v), 3) }); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("a request during a restore: %v", err)
	}
	v.Restoring = ""
	put()
	during = func() error { return cluster.ErrNoCapacity }
	if try("after an error", true); v.Reason == "" {
		t.Error("it has no reason")
	}
	during = func() error { i.Generation++; put(); return nil }
	try("after its VM was started meanwhile", true)
	during = func() error { return nil }
	if try("at last", false); v.Reason != "" {
		t.Errorf("its reason is still %q", v.Reason)
	}
}

func TestNothingIsResizedBeforeItHasArrived(t *testing.T) {
	w := newWorld(t, nil)
	for _, arriving := range []string{"", "move"} {
		i := cluster.Instance{ID: "i", Node: w.node, State: cluster.Stopped, Arriving: arriving, Resize: &cluster.Resize{}}
		i.Resize.From.CPU, i.Resize.From.MemoryMiB = cluster.VCPU, 1
		w.change(func(tx store.Tx) error { return state.Instances.Put(tx, i) })
		local := cluster.Volume{Node: w.node, Made: true, Growing: true, State: cluster.VolumeAvailable, Arriving: arriving}
		inCeph := cluster.Volume{Storage: cluster.StorageCeph, Made: true, Growing: true, State: cluster.VolumeAttached, Instance: i.ID}
		_, instance := planInstance(w.Store.Latest(), i)
		_, volume := planVolume(w.Store.Latest(), local)
		_, disk := planVolume(w.Store.Latest(), inCeph)
		if want := arriving == ""; instance != want || volume != want || disk != want {
			t.Errorf("arriving %q: due are the instance: %t, the volume: %t, its disk in Ceph: %t", arriving, instance, volume, disk)
		}
	}
}

// The copies of a batch have the old size, so they could not hold the grown disk.
func TestDiskDoesNotGrowBeforeABatchHasCopiedIt(t *testing.T) {
	w := newWorld(t, nil)
	v := cluster.Volume{ID: uuid.NewString(), Tenant: w.tenant, Node: w.node, Made: true, Growing: true, State: cluster.VolumeAvailable}
	if _, due := planVolume(w.Store.Latest(), v); !due {
		t.Fatal("it does not grow without a batch")
	}
	batch := cluster.Batch{ID: uuid.NewString(), Count: 1, Template: cluster.Instance{Tenant: w.tenant}, Volumes: []cluster.Volume{{Source: v.ID}}}
	w.change(func(tx store.Tx) error { return state.Batches.Put(tx, batch) })
	if _, due := planVolume(w.Store.Latest(), v); due {
		t.Error("it grows before the batch has its copy")
	}
}

func TestFileSystemInCephGrowsWhereItIsMounted(t *testing.T) {
	w := newWorld(t, nil)
	stopped := cluster.Instance{ID: uuid.NewString(), Tenant: w.tenant, State: cluster.Stopped}
	user := cluster.Instance{ID: uuid.NewString(), Tenant: w.tenant, State: cluster.Active, Node: uuid.NewString()}
	v := cluster.Volume{State: cluster.VolumeAttached, Storage: cluster.StorageCeph, Content: cluster.ContentFiles, Made: true, Growing: true}
	v.SetMounts([]cluster.VolumeMount{{Instance: stopped.ID}, {Instance: user.ID}})
	other := *state.Nodes.Peek(w.Store.Latest(), w.node)
	other.Storages = []cluster.Storage{cluster.StorageCeph}
	expect := func(when, node string) {
		w.change(func(tx store.Tx) error {
			return errors.Join(state.Instances.Put(tx, stopped), state.Instances.Put(tx, user), state.Nodes.Put(tx, other))
		})
		if step, due := planVolume(w.Store.Latest(), v); !due || step.node != node {
			t.Errorf("%s: due %t on node %q, want %q", when, due, step.node, node)
		}
	}
	expect("mounted", user.Node)
	user.State = cluster.Stopped
	expect("unmounted", other.ID)
	other.Features = []cluster.Feature{cluster.FeatureResize}
	expect("with only an old node", "")
}
