package simulation

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Each part is killed after each commit of a run. Every run must end, no program may start twice,
// and nothing may be left.
func TestJobRunsAtMostOnce(t *testing.T) {
	faults := map[string]func(*fleet, *machine){
		"controller": func(f *fleet, _ *machine) { f.killController(); f.wire.heal(); f.startController() },
		"scheduler":  func(f *fleet, _ *machine) { f.killScheduler(); f.startScheduler() },
		"launcher":   func(f *fleet, m *machine) { f.killLauncher(m); m.wire.heal(); f.startLauncher(m) },
		"engine":     func(_ *fleet, m *machine) { m.engine.Interrupt() },
		"node":       func(f *fleet, m *machine) { f.killLauncher(m); m.engine.Interrupt(); m.wire.heal(); f.startLauncher(m) },
	}
	for name, strike := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, 1, 1, 1)
			var started sync.Map // instance → time
			f.noted.Store(new(func(s driver.Status) {
				if s.Condition != driver.Running {
					return
				}
				if first, _ := started.LoadOrStore(s.ID, s.Started); !s.Started.Equal(first.(time.Time)) {
					t.Errorf("instance %s has started twice", s.ID)
				}
			}))
			f.settle()
			tenant, err := f.present.CreateTenant(f.ctx, usecase.TenantRequest{Name: "red"})
			f.must("create a tenant", err)
			for commits, finished := 1, false; !finished; commits++ {
				var j cluster.Job
				j, finished = f.startRun(tenant.ID, commits)
				strike(f, f.machines[1])
				f.finishRun(j, fmt.Sprintf("after %d commits", commits))
			}
			f.settle()
		})
	}
}

// startRun starts a run, and returns after that many commits of it, or when it has finished.
func (f *fleet) startRun(tenant string, commits int) (j cluster.Job, finished bool) {
	ctx, cancel := context.WithTimeout(f.ctx, f.tolerance)
	defer cancel()
	p := f.present
	workload := job.ImageWorkload(tenant, "none")
	workload.Spec.Command, workload.Spec.Requirements = []string{"exit", "0", "after", "50ms"}, cluster.Requirements{VCPUs: size.CPU, MemoryMiB: size.MemoryMiB}
	workload.Spec = workload.Spec.WithDefaults()
	changes := p.db.Watch(ctx, store.WatchOptions{Tables: []string{state.Jobs.Name(), state.Instances.Name()}})
	<-changes // the resync
	f.must("start a run", p.Transact(ctx, tenant, func(tx store.Tx) (err error) {
		j, err = job.StartTemporary(tx, p.Site(), tenant, workload, cluster.JobSpec{})
		return err
	}))
	for commit := range changes {
		for row := range state.Jobs.Changes(commit) {
			finished = row.Key == j.ID && row.New.Runs[0].State == cluster.RunSucceeded
			if row.Key == j.ID && row.New.Runs[0].State == cluster.RunFailed {
				commits = 0 // on a busy machine, the node went missing
			}
		}
		if commits--; commits <= 0 || finished {
			return j, finished
		}
	}
	f.t.Fatal("the run does not advance")
	return j, true
}

// finishRun waits for the end of a job's run, and then for the job's deletion.
func (f *fleet) finishRun(j cluster.Job, when string) {
	ctx, cancel := context.WithTimeout(f.ctx, f.tolerance)
	defer cancel()
	p := f.present
	err := await(ctx, func() (bool, error) {
		now, gone := state.Jobs.Get(p.db.Latest(), j.ID)
		if gone != nil || now.Deleting || now.Runs[0].State == cluster.RunRunning {
			return gone != nil, nil
		}
		f.t.Logf("%s: %s %s", when, now.Runs[0].State, now.Runs[0].Reason)
		return false, p.Transact(ctx, j.Tenant, func(tx store.Tx) error { return job.Delete(tx, now) })
	})
	if err != nil {
		f.t.Fatalf("%s: %v: %v", when, err, f.unsettled())
	}
}
