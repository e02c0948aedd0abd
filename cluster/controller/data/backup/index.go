package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// OriginOf returns the id that a backup has in its repository.
func OriginOf(b cluster.Backup) string { return cmp.Or(b.Origin, b.ID) }

// index synchronizes the backup rows of a repository with its manifests. No backup to it may be
// running.
func (r *runner) index(ctx context.Context, repository cluster.Repository) error {
	request, known := task.Maintain{List: true}, map[string]cluster.Backup{}
	for _, b := range allBy(r.env.Store.Latest(), state.ByRepository, repository.ID) {
		if stored(b) || b.State == cluster.CopyDeleted || b.State == cluster.CopyDeleting {
			request.Known, known[OriginOf(b)] = append(request.Known, OriginOf(b)), b
		}
	}
	result, err := r.work(ctx, repository.ID, index, request)
	if err != nil {
		return err
	}
	if err := r.yield(ctx, repository.ID, result.Manifests); err != nil {
		return err
	}
	// Newest first, so that only the oldest are dropped if the tenant reaches its limit.
	sorting.SortStable(result.Manifests, func(a, b task.Manifest) int { return b.Taken.Compare(a.Taken) })
	listed := map[string]bool{}
	var warnings []string
	for _, m := range result.Manifests {
		if _, found := known[m.ID]; !found && !listed[m.ID] {
			_, err := r.env.Store.Update(ctx, func(tx store.Tx) error { return addManifest(tx, repository.ID, m) })
			if errors.Is(err, cluster.ErrInvalid) || errors.Is(err, cluster.ErrOverQuota) || errors.Is(err, cluster.ErrTooLarge) {
				warnings = append(warnings, state.Clip(fmt.Sprintf("manifest %.8q is left out: %v", m.Snapshot, err)))
				continue
			} else if err != nil {
				return err
			}
		}
		listed[m.ID] = true
	}
	vanished, err := r.dropUnlisted(ctx, repository.ID, known, listed)
	if err != nil {
		return err
	}
	return r.change(ctx, repository.ID, func(now *cluster.Repository) (happened cluster.Event) {
		switch warnings := Abridge(warnings); {
		case len(vanished) > 0 && !now.ReadOnly:
			happened = Event(*now, cluster.Error, "BackupsVanished", "no longer holds "+strings.Join(Abridge(vanished), ", ")+".")
		case len(warnings) > 0 && !slices.Equal(warnings, now.Warnings):
			happened = Event(*now, cluster.Warning, "BackupsUnreadable", "has backups that cannot be used; see `ciao show repository "+now.Name+"`.")
		}
		if now.Warnings = Abridge(warnings); now.State == cluster.CopyPending {
			now.State = cluster.CopyReady
		}
		if now.Claimed.Equal(repository.Claimed) { // otherwise it was taken over meanwhile, and must be listed again
			now.Indexed = time.Now().UTC()
		}
		return happened
	})
}

// yield makes a repository read-only if it holds a backup from a cluster with a later claim.
func (r *runner) yield(ctx context.Context, id string, manifests []task.Manifest) error {
	return r.change(ctx, id, func(now *cluster.Repository) cluster.Event {
		later := func(m task.Manifest) bool {
			return m.Claimed.After(now.Claimed) && m.Claimed.Before(time.Now().Add(time.Hour))
		}
		if now.ReadOnly || !slices.ContainsFunc(manifests, later) {
			return cluster.Event{}
		}
		now.ReadOnly, now.Indexed = true, time.Time{}
		return Event(*now, cluster.Error, "RepositoryYielded", "was taken over by another cluster, so this one no longer backs up to it.")
	})
}

// dropUnlisted removes the rows without a manifest, and returns the names of those that were ready.
// In a read-only repository, it also cancels erasures.
func (r *runner) dropUnlisted(ctx context.Context, id string, known map[string]cluster.Backup, listed map[string]bool) (vanished []string, err error) {
	repository, _ := state.Repositories.Get(r.env.Store.Latest(), id)
	for origin, b := range known {
		if listed[origin] && (!repository.ReadOnly || b.State != cluster.CopyDeleting) {
			continue
		}
		_, err := r.env.Store.Update(ctx, func(tx store.Tx) (err error) {
			now, missing := state.Backups.Get(tx, b.ID)
			if missing != nil {
				now, missing = state.DeletedBackups.Get(tx, b.ID)
			}
			switch {
			case missing != nil:
			case !listed[origin]:
				err = tableOf(now).Remove(tx, now)
			case now.State == cluster.CopyDeleting:
				if now.State = cluster.CopyDeleted; now.Deleted.IsZero() {
					now.State = cluster.CopyReady
				}
				err = tableOf(now).Put(tx, now)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if !listed[origin] && b.State == cluster.CopyReady {
			vanished = append(vanished, b.Name)
		}
	}
	slices.Sort(vanished)
	return vanished, nil
}

// addManifest stores the row of a manifest. The row gets a new id, because other rows may index the
// same repository.
func addManifest(tx store.Tx, id string, m task.Manifest) error {
	r, err := state.Repositories.Get(tx, id)
	if err != nil || r.State == cluster.CopyDeleting {
		return nil
	}
	b, err := backupIn(m, r.Tenant, func(id string) bool {
		i, v := state.Instances.Peek(tx, id), state.Volumes.Peek(tx, id)
		return i != nil && i.Tenant == r.Tenant && !i.IsCNCI() || v != nil && v.Tenant == r.Tenant
	})
	if err != nil {
		return err
	}
	// The node may have finished the backup after the controller gave up on it.
	if failed := state.Backups.Peek(tx, m.ID); failed != nil && failed.Repository == id && failed.State == cluster.CopyFailed {
		if err := state.Backups.Remove(tx, *failed); err != nil {
			return err
		}
	}
	b.ID, b.Name, b.Repository, b.Managed = uuid.NewString(), freeName(tx, r.Tenant, b.Name), id, r.Parent != ""
	return state.Backups.Add(tx, b)
}
