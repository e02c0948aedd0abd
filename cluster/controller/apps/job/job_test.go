package job

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

const tenant = "red"

// world is a store with the loop and a fake clock. The test plays the reconciler and the nodes.
type world struct {
	t    *testing.T
	db   *store.DB
	spec cluster.WorkloadSpec
	halt func() // ends the loop's term
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		w := &world{t: t, db: db, spec: cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "busybox"}.WithDefaults()}
		w.limit(cluster.NoQuota().Instances)
		w.write(func(tx store.Tx) error { return state.Usages.Put(tx, state.UsageRow{Tenant: tenant}) })
		w.lead()
		test(w)
	})
}

func (w *world) lead() {
	w.halt = looptest.Lead(w.t, loop.Env{Store: w.db}, Run)
	synctest.Wait()
}

func (w *world) try(change func(store.Tx) error) error {
	_, err := w.db.Update(w.t.Context(), change)
	synctest.Wait()
	return err
}

func (w *world) write(change func(store.Tx) error) {
	w.t.Helper()
	require.NoError(w.t, w.try(change))
}

func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) limit(instances cluster.Limit) {
	quota := cluster.NoQuota()
	quota.Instances = instances
	w.write(func(tx store.Tx) error {
		return state.Tenants.Put(tx, cluster.Tenant{ID: tenant, Name: tenant, SubnetBits: 24, Quota: quota})
	})
}

func (w *world) tryPut(spec cluster.JobSpec) error {
	workload := cluster.Workload{ID: "aaaaaaaa-0000-4000-8000-000000000001", Name: "work", Tenant: tenant, Spec: w.spec}
	return w.try(func(tx store.Tx) error {
		_, _, err := Put(tx, state.Site{}, Request{Tenant: tenant, Name: "report", Spec: spec, Workload: "work", Edited: &workload})
		return err
	})
}

func (w *world) put(spec cluster.JobSpec) {
	w.t.Helper()
	require.NoError(w.t, w.tryPut(spec))
}

// job is the only job, or zero.
func (w *world) job() cluster.Job {
	for j := range state.Jobs.All(w.db.Latest()) {
		return j
	}
	return cluster.Job{}
}

func (w *world) change(use func(store.Tx, cluster.Job) (cluster.Job, error)) error {
	return w.try(func(tx store.Tx) error {
		j, err := state.Jobs.Get(tx, w.job().ID)
		if err == nil {
			_, err = use(tx, j)
		}
		return err
	})
}

func startNow(tx store.Tx, j cluster.Job) (cluster.Job, error)  { return Start(tx, state.Site{}, j) }
func deleteNow(tx store.Tx, j cluster.Job) (cluster.Job, error) { return j, Delete(tx, j) }

func (w *world) instances() []cluster.Instance {
	return slices.SortedFunc(state.Instances.All(w.db.Latest()), func(a, b cluster.Instance) int { return cmp.Compare(a.Name, b.Name) })
}

// live are the instances that run or are about to.
func (w *world) live() []cluster.Instance {
	return slices.DeleteFunc(w.instances(), func(i cluster.Instance) bool { return state.Ended(i.State) || i.State == cluster.Deleting })
}

// report records a state; code is for cluster.Exited.
func (w *world) report(i cluster.Instance, next cluster.State, code int) {
	if state.Enter(&i, next, "", time.Now()); next == cluster.Exited {
		i.ExitCode = &code
	}
	w.write(func(tx store.Tx) error { return state.Instances.Put(tx, i) })
}

// obey stops and removes the instances that the loop wants so, except on missing nodes.
func (w *world) obey() {
	for again := true; again; {
		again = false
		for _, i := range w.instances() {
			switch {
			case i.Desired == cluster.WantDeleted:
				w.write(func(tx store.Tx) error {
					return errors.Join(state.LeaveVolumes(tx, i), state.ReleaseAddress(tx, i), state.Instances.Remove(tx, i))
				})
			case i.Desired == cluster.WantStopped && !state.Ended(i.State) && i.State != cluster.Missing:
				w.report(i, cluster.Stopped, 0)
			default:
				continue
			}
			again = true
			break
		}
	}
}

// expect checks the number, state and reason of the last run.
func (w *world) expect(number uint64, want cluster.RunState, reason string) {
	w.t.Helper()
	w.obey()
	if run, _ := w.job().LastRun(); run.Number != number || run.State != want || !strings.Contains(run.Reason, reason) {
		w.t.Fatalf("the last run is %+v, want number %d, %s, %q", run, number, want, reason)
	}
}

func TestNightlyRunsShareVolumePortAndQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(1)
		w.write(func(tx store.Tx) error {
			return state.Volumes.Add(tx, cluster.Volume{ID: "aaaaaaaa-0000-4000-8000-000000000002", Name: "backups", Tenant: tenant, State: cluster.VolumeAvailable})
		})
		w.spec.Volumes = []cluster.VolumeSpec{{Volume: "backups", Target: "/backups"}, {SizeMiB: 1, Target: "/tmp", Ephemeral: true}}
		w.spec.Ports = []cluster.PortSpec{{Port: 80, Published: 8080}}
		w.spec = w.spec.WithDefaults()
		w.put(cluster.JobSpec{Schedule: "@daily", Keep: 2})
		for night := range uint64(4) {
			w.pass(24 * time.Hour)
			w.expect(night+1, cluster.RunRunning, "")
			w.report(w.live()[0], cluster.Exited, int(night%2))
		}
		w.expect(4, cluster.RunFailed, "instance report-4-1 failed")
		if kept := w.instances(); len(kept) != 2 || kept[0].Name != "report-3-1" || len(w.job().Runs) != 2 || *w.job().Runs[1].ExitCode != 1 {
			t.Errorf("kept %+v of %+v", kept, w.job().Runs)
		}
		require.NoError(t, w.change(deleteNow))
		w.obey()
		for v := range state.Volumes.All(w.db.Latest()) {
			if (v.State == cluster.VolumeDeleting) != v.Ephemeral {
				t.Errorf("after the job: %+v", v)
			}
		}
	})
}

// onNode starts a run with a new named volume, and places both on a node that it fills.
func (w *world) onNode() (cluster.Instance, func() cluster.Volume) {
	const id, node = "aaaaaaaa-0000-4000-8000-000000000002", "aaaaaaaa-0000-4000-8000-000000000003"
	volume := func() cluster.Volume {
		v, _ := state.Volumes.Get(w.db.Latest(), id)
		return v
	}
	w.write(func(tx store.Tx) error {
		return errors.Join(
			state.Nodes.Put(tx, cluster.Node{ID: node, Capacity: w.spec.Requirements.Resources()}),
			state.Volumes.Add(tx, cluster.Volume{ID: id, Name: "results", Tenant: tenant, State: cluster.VolumeAvailable}))
	})
	w.spec.Volumes = []cluster.VolumeSpec{{Volume: "results", Target: "/results"}}
	w.put(cluster.JobSpec{})
	require.NoError(w.t, w.change(startNow))
	i, v := w.live()[0], volume()
	i.Node, v.Node = node, node
	w.write(func(tx store.Tx) error { return errors.Join(state.Instances.Put(tx, i), state.Volumes.Put(tx, v)) })
	return i, volume
}

func TestFinishedInstanceLeavesItsDataAndFreesItsNode(t *testing.T) {
	inWorld(t, func(w *world) {
		i, volume := w.onNode()
		i.ExitCode = new(1)
		w.report(i, cluster.Stopped, 0) // it was never reported as active
		if v := volume(); v.Instance != "" || !v.Made || v.Node != i.Node {
			t.Errorf("the volume is %+v", v)
		}
		node, _ := state.Nodes.Get(w.db.Latest(), i.Node)
		if room := state.RoomBeside(w.db.Latest(), cluster.Overcommit{CPU: 1, Memory: 1, Disk: 1}, node, ""); !i.Spec.Requirements.Resources().Fits(room) {
			t.Error("the finished instance still fills its node")
		}
	})
}

// Only the answer to its deletion says whether it has written to the volume.
func TestInstanceThatMayHaveRunKeepsItsNewVolume(t *testing.T) {
	inWorld(t, func(w *world) {
		i, volume := w.onNode()
		w.report(i, cluster.Failed, 0)
		w.pass(longestDeletion + time.Duration(i.StopGrace()) - time.Second)
		if run, _ := w.job().LastRun(); run.State != cluster.RunRunning || volume().Instance != i.ID || w.instances()[0].State != cluster.Deleting {
			t.Errorf("before the node has answered: %+v, %+v, %+v", run, volume(), w.instances())
		}
		if w.pass(time.Second); w.job().Runs[0].State != cluster.RunFailed {
			t.Errorf("the run waits for a silent node: %+v", w.job().Runs)
		}
	})
}

func TestScheduledRunWaitsForItsVolume(t *testing.T) {
	inWorld(t, func(w *world) {
		free := cluster.Volume{ID: "aaaaaaaa-0000-4000-8000-000000000002", Name: "backups", Tenant: tenant, State: cluster.VolumeAvailable}
		held := free
		held.State, held.Instance = cluster.VolumeAttached, "restore"
		w.write(func(tx store.Tx) error { return state.Volumes.Add(tx, held) })
		w.spec.Volumes = []cluster.VolumeSpec{{Volume: "backups", Target: "/backups"}}
		w.spec = w.spec.WithDefaults()
		w.put(cluster.JobSpec{Schedule: "@daily"})
		w.pass(24*time.Hour + longestVolumeWait)
		w.expect(1, cluster.RunFailed, "instance restore")
		w.pass(23 * time.Hour)
		w.expect(2, cluster.RunRunning, "waits")
		w.write(func(tx store.Tx) error { return state.Volumes.Put(tx, free) })
		if len(w.live()) != 1 {
			t.Errorf("with the volume free: %+v", w.job().Runs)
		}
	})
}

func TestWorkloadsThatCannotWorkAreRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		for want, volume := range map[string]cluster.VolumeSpec{"would leave a new volume behind": {SizeMiB: 1}, "not found": {Volume: "none"}} {
			w.spec.Volumes = []cluster.VolumeSpec{volume}
			if err := w.tryPut(cluster.JobSpec{}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		w.spec.Volumes, w.spec.Ports = nil, []cluster.PortSpec{{Port: 80, Published: 8080}}
		w.spec = w.spec.WithDefaults()
		if err := w.tryPut(cluster.JobSpec{Count: 2, Parallel: 2}); !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("two instances with one port: %v", err)
		}
	})
}

func TestMissedTimes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(cluster.JobSpec{Schedule: "@yearly"})
		w.pass(5*time.Hour + time.Minute)
		w.put(cluster.JobSpec{Schedule: "@hourly"})
		w.expect(0, "", "") // an edit fires no past time

		w.halt()
		w.pass(500 * time.Hour)
		w.lead()
		w.expect(1, cluster.RunRunning, "")
		if at := w.job().Runs[0].Scheduled; time.Since(at) != time.Minute {
			t.Errorf("after an outage, the run is for %v", at)
		}

		w.pass(3 * time.Hour)
		w.expect(1, cluster.RunRunning, "") // no overlap
		w.report(w.live()[0], cluster.Exited, 0)
		w.expect(2, cluster.RunRunning, "") // one run for the three times

		w.pass(3 * time.Hour)
		require.NoError(t, w.change(Stop))
		w.expect(2, cluster.RunStopped, "") // and none after a stop
	})
}

func TestClockSetBack(t *testing.T) {
	for ahead, runs := range map[time.Duration]int{24 * time.Hour: 0, 365 * 24 * time.Hour: 1} {
		inWorld(t, func(w *world) {
			w.put(cluster.JobSpec{Schedule: "@hourly"})
			require.NoError(t, w.change(func(tx store.Tx, j cluster.Job) (cluster.Job, error) {
				j.Scheduled = j.Scheduled.Add(ahead)
				return j, state.Jobs.Put(tx, j)
			}))
			if w.pass(time.Hour); len(w.job().Runs) != runs {
				t.Errorf("set back by %s: %+v, want %d runs", ahead, w.job().Runs, runs)
			}
		})
	}
}

func TestRetriesBackOffUntilTheTimeout(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(cluster.JobSpec{Retries: 5, Timeout: cluster.Duration(20 * time.Second)})
		require.NoError(t, w.change(startNow))
		for _, pause := range []time.Duration{2 * time.Second, 4 * time.Second, 8 * time.Second} {
			w.report(w.live()[0], cluster.Failed, 0)
			if w.pass(pause - time.Millisecond); len(w.live()) != 0 {
				t.Fatalf("retried before %s", pause)
			}
			w.pass(time.Millisecond)
		}
		w.pass(6 * time.Second)
		if run, _ := w.job().LastRun(); run.State != cluster.RunRunning {
			t.Errorf("the run is %s while its instance still runs", run.State)
		}
		w.expect(1, cluster.RunFailed, "timeout of 20s")
	})
}

func TestMissingInstanceIsNotRepeated(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(cluster.JobSpec{Retries: 5})
		require.NoError(t, w.change(startNow))
		w.report(w.live()[0], cluster.Missing, 0)
		w.expect(1, cluster.RunFailed, "is missing")
		w.report(w.instances()[0], cluster.Stopped, 0)
		if w.pass(time.Hour); !w.instances()[0].Released {
			t.Errorf("after its node's return: %+v", w.instances())
		}
	})
}

func TestQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(1)
		w.put(cluster.JobSpec{Schedule: "@hourly", Count: 2, Parallel: 2})
		w.pass(time.Hour)
		w.expect(1, cluster.RunRunning, "waits: tenant red: quota instances")
		w.report(w.live()[0], cluster.Exited, 0)
		w.report(w.live()[0], cluster.Exited, 0)
		w.expect(1, cluster.RunSucceeded, "")

		w.limit(0)
		if err := w.change(startNow); !errors.Is(err, cluster.ErrOverQuota) {
			t.Errorf("a start on request: %v", err)
		}
		w.pass(time.Hour)
		w.expect(2, cluster.RunFailed, "refused: tenant red: quota instances")
	})
}

func (w *world) addressesInUse() (n int) {
	for subnet := range state.Subnets.All(w.db.Latest()) {
		for _, r := range subnet.Allocated {
			n += r.Len()
		}
	}
	return n
}

func TestFinishedInstancesLeaveTheirAddressesToOthers(t *testing.T) {
	inWorld(t, func(w *world) {
		const count = 20 // a /28 has 13 addresses
		w.write(func(tx store.Tx) error {
			return state.Tenants.Put(tx, cluster.Tenant{ID: tenant, Name: tenant, SubnetBits: 28, Quota: cluster.NoQuota()})
		})
		w.put(cluster.JobSpec{Count: count})
		require.NoError(t, w.change(startNow))
		for range count {
			w.report(w.live()[0], cluster.Exited, 0)
		}
		w.expect(1, cluster.RunSucceeded, "")
		if kept, subnets := len(w.instances()), state.Subnets.Len(w.db.Latest()); kept != count || subnets != 1 || w.addressesInUse() > 0 {
			t.Errorf("%d instances are kept, with %d addresses in %d subnets", kept, w.addressesInUse(), subnets)
		}
	})
}

// That node keeps the instance's port, so a second instance with the address would collide with it.
func TestAddressStaysUntilAnOlderNodeIsUpgraded(t *testing.T) {
	inWorld(t, func(w *world) {
		i, _ := w.onNode()
		w.report(i, cluster.Exited, 0)
		if w.pass(time.Hour); !w.instances()[0].Released || w.addressesInUse() != 1 {
			t.Errorf("on the older node: %+v", w.instances())
		}
		w.write(func(tx store.Tx) error {
			return state.Nodes.Put(tx, cluster.Node{ID: i.Node, Features: cluster.Features()})
		})
		if w.pass(sweepInterval); len(w.instances()[0].Addresses) > 0 || w.addressesInUse() > 0 {
			t.Errorf("after its upgrade: %+v", w.instances())
		}
	})
}

func TestLargeRunKeepsFewInstances(t *testing.T) {
	require.Slow(t)
	inWorld(t, func(w *world) {
		const count = cluster.MaxKeptInstances + 2
		w.put(cluster.JobSpec{Count: count})
		require.NoError(t, w.change(startNow))
		for range count {
			w.report(w.live()[0], cluster.Exited, 0)
		}
		if w.expect(1, cluster.RunSucceeded, ""); len(w.instances()) != cluster.MaxKeptInstances {
			t.Errorf("%d instances are kept", len(w.instances()))
		}
	})
}

func TestRestoredBackupRepeatsNothing(t *testing.T) {
	for _, seen := range []cluster.State{cluster.Pending, cluster.Active} {
		inWorld(t, func(w *world) {
			w.put(cluster.JobSpec{Schedule: "@hourly", Count: 2, Retries: 1})
			w.pass(time.Hour)
			w.report(w.live()[0], seen, 0)
			w.halt()
			w.pass(90 * time.Minute)
			require.NoError(t, w.change(func(tx store.Tx, j cluster.Job) (cluster.Job, error) { return j, state.Jobs.Put(tx, restored(t, j)) }))
			w.lead()
			if seen == cluster.Active {
				w.expect(1, cluster.RunRunning, "") // it may finish
				w.report(w.live()[0], cluster.Exited, 0)
			}
			if w.expect(1, cluster.RunFailed, "restored"); len(w.instances()) != 1 {
				t.Errorf("instances: %+v", w.instances())
			}
		})
	}
}

// restored passes a job through the restoration of a backup.
func restored(t *testing.T, j cluster.Job) (after cluster.Job) {
	value, err := json.Marshal(j)
	row := store.RawRow{Path: "jobs/" + j.ID, Value: value}
	for row, err := range state.MarkRestored(func(yield func(store.RawRow, error) bool) { yield(row, err) }, time.Now(), j.Created) {
		require.NoError(t, cmp.Or(err, json.Unmarshal(row.Value, &after)))
		break
	}
	return after
}

func TestTemporaryJobOutlivesAnOutageButNotItsClient(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(func(tx store.Tx) error {
			_, err := StartTemporary(tx, state.Site{}, tenant, cluster.Workload{Tenant: tenant, Spec: w.spec}, cluster.JobSpec{})
			return err
		})
		w.halt()
		w.pass(time.Hour)
		w.lead()
		for range 3 {
			w.pass(cluster.JobLease - time.Second)
			require.NoError(t, w.change(Renew))
		}
		w.expect(1, cluster.RunRunning, "")
		w.pass(cluster.JobLease)
		if w.obey(); w.job().ID != "" || len(w.instances()) > 0 {
			t.Errorf("left: %+v, %+v", w.job(), w.instances())
		}
	})
}

func TestRandomHistories(t *testing.T) {
	require.Slow(t)
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				random := rand.New(rand.NewPCG(seed, 0))
				spec := cluster.JobSpec{
					Schedule: "* * * * *", Count: 1 + random.IntN(4), Parallel: 1 + random.IntN(3), Retries: random.IntN(3), Keep: 1 + random.IntN(2),
					Timeout: cluster.Duration(random.IntN(2)) * cluster.Duration(3*time.Minute),
				}
				w.put(spec)
				seen := history{ids: map[string]string{}, times: map[time.Time]uint64{}, zeros: map[uint64]int{}}
				for range 80 {
					w.disturb(random, &seen)
					seen.check(w, spec)
				}
				require.NoError(t, w.change(deleteNow))
				w.obey()
				if usage, _ := state.Usages.Get(w.db.Latest(), tenant); w.job().ID != "" || usage.Usage != (cluster.Usage{}) {
					t.Errorf("left: %+v, %+v", w.job(), usage)
				}
			})
		})
	}
}

// disturb does what a user, a node or a controller may do.
func (w *world) disturb(random *rand.Rand, seen *history) {
	live := w.live()
	switch n := random.IntN(24); {
	case n < 3:
		w.pass(time.Duration(random.IntN(90)) * time.Second)
	case n < 6:
		w.obey()
	case n == 6:
		w.halt()
		w.pass(time.Duration(random.IntN(200)) * time.Second)
		w.lead()
	case n == 7:
		_ = w.change(startNow) // it may be refused
	case n == 8:
		require.NoError(w.t, w.change(Stop))
	case n == 9:
		w.limit(cluster.Limit(random.IntN(8)))
	case len(live) == 0:
		w.pass(10 * time.Second)
	default:
		i := live[random.IntN(len(live))]
		switch {
		case n == 10:
			state.WantDeleted(&i, time.Now())
			w.report(i, cluster.Deleting, 0)
		case n < 15:
			w.report(i, []cluster.State{cluster.Missing, cluster.Active, cluster.Failed, cluster.Exited}[n-11], 3)
		default:
			seen.zeros[i.Run]++
			w.report(i, cluster.Exited, 0)
		}
	}
}

type history struct {
	ids   map[string]string    // of instances, by name
	times map[time.Time]uint64 // the run of each scheduled time
	zeros map[uint64]int       // by run, the programs that exited with code 0
}

func (h *history) check(w *world, spec cluster.JobSpec) {
	j := w.job()
	last, _ := j.LastRun()
	running := 0
	for _, i := range w.instances() {
		if h.ids[i.Name] = cmp.Or(h.ids[i.Name], i.ID); h.ids[i.Name] != i.ID || i.Number > spec.Count || int(i.Generation) > 1+spec.Retries {
			w.t.Fatalf("it ran too often: %+v", i)
		}
		if i.Desired == cluster.WantActive && !state.Ended(i.State) {
			if running++; running > spec.Parallel || i.Run != last.Number || last.State != cluster.RunRunning || last.Ending != "" {
				w.t.Fatalf("%s runs as one of %d in %+v", i.Name, running, last)
			}
		}
	}
	for _, run := range j.Runs {
		if h.times[run.Scheduled] = cmp.Or(h.times[run.Scheduled], run.Number); !run.Scheduled.IsZero() && h.times[run.Scheduled] != run.Number {
			w.t.Fatalf("two runs for %v", run.Scheduled)
		}
		if run.State == cluster.RunSucceeded && h.zeros[run.Number] != spec.Count || run.State == cluster.RunFailed && run.Reason == "" {
			w.t.Fatalf("%+v after %d successes", run, h.zeros[run.Number])
		}
	}
	stuck := last.State == cluster.RunRunning && !slices.ContainsFunc(w.instances(), func(i cluster.Instance) bool { return i.Run == last.Number && !i.Released })
	if stuck || len(j.Runs) > spec.Keep+1 {
		w.t.Fatalf("runs: %+v", j.Runs)
	}
}

func TestDetachedOneOffNeedsNoClient(t *testing.T) {
	for _, remove := range []bool{false, true} {
		inWorld(t, func(w *world) {
			w.spec.OneOff = &cluster.OneOff{Remove: remove}
			w.write(func(tx store.Tx) error {
				_, err := StartOneOff(tx, state.Site{}, cluster.Workload{Name: "shop-app", Tenant: tenant, Spec: w.spec}, cluster.JobSpec{Project: "shop"})
				return err
			})
			w.pass(2 * cluster.JobLease)
			w.expect(1, cluster.RunRunning, "")
			w.report(w.live()[0], cluster.Exited, 3)
			if w.obey(); (w.job().ID == "") != remove || (len(w.instances()) == 0) != remove {
				t.Errorf("with remove %t, it leaves %+v and %+v", remove, w.job(), w.instances())
			}
		})
	}
}
