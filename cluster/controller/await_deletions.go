package controller

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// leavingWait is how long a request waits for deletions. A node that does not answer may take for
// ever.
const leavingWait = 20 * time.Second

// afterDeletions makes a change, and waits for deletions if they are in its way. People delete a
// thing and at once create another in its place. But a thing keeps its name, ports, quota, volumes
// and workload until it is gone.
func (c *Controller) afterDeletions(ctx context.Context, scope string, change func(store.Tx) error) error {
	refused := false // while something is being deleted
	try := func() error {
		return c.update(ctx, func(tx store.Tx) error {
			refused = false
			err := change(tx)
			refused = mayPass(err) && anyLeaving(tx, scope)
			return err
		})
	}
	err := try()
	if !refused {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, leavingWait)
	defer cancel()
	options := store.WatchOptions{Tables: []string{state.Instances.Name(), state.Volumes.Name(), state.Jobs.Name()}, Owners: state.Owners(scope)}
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

// mayPass reports whether a deletion may be the reason of a refusal.
func mayPass(err error) bool {
	return !errors.Is(err, ErrChanged) &&
		(errors.Is(err, cluster.ErrExists) || errors.Is(err, cluster.ErrConflict) || errors.Is(err, cluster.ErrOverQuota))
}

// anyLeaving reports whether something in a scope is being deleted.
func anyLeaving(r store.Reader, scope string) bool {
	for instance := range scoped(r, state.Instances, scope) {
		if instance.State == cluster.Deleting {
			return true
		}
	}
	for job := range scoped(r, state.Jobs, scope) {
		if job.Deleting {
			return true
		}
	}
	for volume := range scoped(r, state.Volumes, scope) {
		if volume.State == cluster.VolumeDeleting {
			return true
		}
	}
	return false
}

// anyLeft reports whether a commit removed something in a scope.
func anyLeft(commit store.Commit, scope string) bool {
	for row := range state.Instances.Changes(commit) {
		if row.Deleted && (scope == Operator || row.Old.Tenant == scope) {
			return true
		}
	}
	for row := range state.Jobs.Changes(commit) {
		if row.Deleted && (scope == Operator || row.Old.Tenant == scope) {
			return true
		}
	}
	for row := range state.Volumes.Changes(commit) {
		if row.Deleted && (scope == Operator || row.Old.Tenant == scope) {
			return true
		}
	}
	return false
}
