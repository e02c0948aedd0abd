// Package worker runs a node's tasks on tenants' data: snapshots, backups and restores. A task is
// atomic and leaves no instance paused, even if the launcher is killed. Start reading at
// [Worker.Run].
package worker

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config configures a worker. Volumes is required.
type Config struct {
	Volumes *local.Driver
	Ceph    storage.Driver // nil if the node does not use Ceph

	Trash *trash.Trash // nil keeps no deleted data

	Restic    *restic.Runner // nil makes no backups
	Instances string         // the launcher's instance directory; a deleted instance loses its staging copies

	TimeScale float64      // multiplies every deadline; default 1
	Logger    *slog.Logger // nil logs nothing
}

// Worker runs tasks. It implements launcher.Worker.
type Worker struct {
	config  Config
	running sync.Map // by key: a channel that is closed when the task has ended

	staged    wait.Locks // by the names in the staging area
	hasRestic atomic.Bool
	readers   readers
}

// New returns a worker.
func New(config Config) *Worker {
	config.TimeScale = cmp.Or(config.TimeScale, 1)
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	w := &Worker{config: config}
	w.findRestic()
	return w
}

// Run runs one task.
func (w *Worker) Run(ctx context.Context, host driver.Host, request task.Request, report task.Report) (task.Result, error) {
	if request.Files != nil { // it needs no key, and its output must not be repeated
		return job{Config: w.config, worker: w, tenant: request.Tenant}.files(ctx, *request.Files)
	}
	unlock, err := w.lock(ctx, request.Key)
	if err != nil {
		return task.Result{}, err
	}
	defer unlock()
	if request.Snapshot != nil || request.Backup != nil || request.Restore != nil {
		defer w.config.Trash.Spare()()
	}
	if request.Backup != nil {
		defer w.sweepStaging(false) // on a disk that is short of space, before the trash evicts
	}
	j := job{Config: w.config, worker: w, host: host, tenant: request.Tenant, report: report}
	result, err := j.run(ctx, request)
	if diskIsFull(err) && w.sweepStaging(true).removed {
		return j.run(ctx, request)
	}
	return result, err
}

func (j job) run(ctx context.Context, request task.Request) (task.Result, error) {
	switch {
	case request.Snapshot != nil:
		return j.snapshot(ctx, *request.Snapshot)

	case request.DeleteSnapshot != nil:
		return task.Result{}, j.deleteSnapshot(ctx, *request.DeleteSnapshot)

	case request.Restore != nil:
		return j.restore(ctx, *request.Restore)
	case request.SetAside != nil:
		return j.setAside(ctx, *request.SetAside)
	case request.Collect != nil:
		return j.collect(ctx, *request.Collect)

	case request.Purge != nil:
		return task.Result{}, j.purge(ctx, *request.Purge)

	case request.Backup != nil:
		return j.backup(ctx, *request.Backup)

	case request.Maintain != nil:
		return j.maintain(ctx, *request.Maintain)
	case request.Probe != nil:
		return task.Result{}, probe(ctx, *request.Probe)
	}
	return task.Result{}, fmt.Errorf("%w: this node's version does not support the task; upgrade the node", cluster.ErrInvalid)
}

// fullDisk is cluster.DiskFull for tenants, to whom the node's paths mean nothing.
func fullDisk(err error) error { return cluster.DiskFull("its node", err) }

// job is a task in progress.
type job struct {
	Config
	worker *Worker
	host   driver.Host
	tenant string
	report task.Report
	warn   func(string) // set while a part is restored

	keepTrash bool // makeRoom evicts no deleted data
}

// lock waits until no other task has the key.
func (w *Worker) lock(ctx context.Context, key string) (unlock func(), err error) {
	done := make(chan struct{})
	for {
		other, held := w.running.LoadOrStore(key, done)
		if !held {
			return func() { w.running.Delete(key); close(done) }, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
