package usecase

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// leavingWait is how long a request waits for deletions. A node that does not answer may take for
// ever.
const leavingWait = 20 * time.Second

// afterDeletions makes a change, and waits for deletions if they are in its way. People delete a
// thing and at once create another in its place. But a thing keeps its name, ports, quota, volumes
// and workload until it is gone.
func (c *Controller) afterDeletions(ctx context.Context, scope string, change func(store.Tx) error) error {
	refused := false // while something is being deleted
	attempt := func() error {
		return c.update(ctx, func(tx store.Tx) error {
			refused = false
			err := change(tx)
			refused = MayPass(err) && anyLeaving(tx, scope)
			return err
		})
	}
	try := func() error { return c.pace.transact(ctx, scope, attempt) }
	err := try()
	if !refused {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, leavingWait)
	defer cancel()
	options := store.WatchOptions{Tables: []string{state.Instances.Name(), state.Volumes.Name(), state.Services.Name(), state.Jobs.Name()}, Owners: state.Owners(scope)}
	for commit := range c.store.Watch(waiting, options) {
		if !commit.Resync && !anyLeft(commit, scope) {
			continue
		}
		if err = try(); !refused {
			return err
		}
	}
	return err
}

// MayPass reports whether err is a refusal that may end when a pending deletion completes.
func MayPass(err error) bool {
	return !errors.Is(err, ErrChanged) && !state.IsFinal(err) &&
		(errors.Is(err, cluster.ErrExists) || errors.Is(err, cluster.ErrConflict) || errors.Is(err, cluster.ErrOverQuota))
}

// anyLeaving reports whether something in a scope is being deleted.
func anyLeaving(r store.Reader, scope string) bool {
	return anyRow(r, state.Services, scope, func(s cluster.Service) bool { return s.Deleting }) ||
		anyRow(r, state.Jobs, scope, func(j cluster.Job) bool { return j.Deleting }) ||
		anyRow(r, state.Instances, scope, func(i cluster.Instance) bool { return i.State == cluster.Deleting }) ||
		anyRow(r, state.Volumes, scope, func(v cluster.Volume) bool { return v.State == cluster.VolumeDeleting })
}

func anyRow[T any](r store.Reader, table *state.Owned[T], scope string, matches func(T) bool) bool {
	for row := range scoped(r, table.Table, scope) {
		if matches(row) {
			return true
		}
	}
	return false
}

// anyLeft reports whether a commit removed something in a scope.
func anyLeft(commit store.Commit, scope string) bool {
	return removes(commit, state.Instances, scope) || removes(commit, state.Volumes, scope) ||
		removes(commit, state.Services, scope) || removes(commit, state.Jobs, scope)
}

func removes[T any](commit store.Commit, table *state.Owned[T], scope string) bool {
	for row := range table.Changes(commit) {
		if row.Deleted && (scope == Operator || table.Meta(row.Old).Tenant == scope) {
			return true
		}
	}
	return false
}
