package clusterbackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/backup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/subject"
	"github.com/ciaocloud/ciao/cluster/data/restic"
	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/store"
)

const damaged = task.Damaged

// maintain applies retention after a run has saved its archive. Once a week it also verifies and
// prunes. Failed steps are retried after the next run.
func (j *job) maintain(ctx context.Context, repository Restic) error {
	var failure error
	chore := "verify a sample of its data"
	verified, pruned, damage := j.r.Verified, j.r.Pruned, j.r.Damage
	if time.Since(cmp.Or(verified, j.r.Created)).Abs() >= backup.Week {
		if failure = repository.Check(ctx, backup.WeeklyPercent); errors.Is(failure, restic.ErrDamaged) {
			failure, damage = nil, damaged
		}
		if failure == nil {
			verified = time.Now().UTC()
		}
	}
	if failure == nil && damage == "" { // otherwise an old archive may be the only intact one
		chore, failure = "remove old backups", j.retain(ctx, repository)
	}
	if failure == nil && damage == "" && time.Since(cmp.Or(pruned, j.r.Created)).Abs() >= backup.Week {
		chore = "free unused space"
		if failure = repository.Prune(ctx); failure == nil {
			pruned = time.Now().UTC()
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return j.change(ctx, func(r *cluster.Repository) cluster.Event {
		r.Verified, r.Pruned = verified, pruned
		return record(r, chore, damage, failure)
	})
}

// record stores the outcome of maintenance.
func record(r *cluster.Repository, chore, damage string, failure error) (happened cluster.Event) {
	if r.Progress, r.Reason = (cluster.CopyProgress{}), ""; failure != nil {
		r.Reason = state.Clip(backup.Failure(chore, time.Now(), failure))
		happened = backup.Event(*r, cluster.Error, "RepositoryFailing", strings.TrimPrefix(r.Reason, "it "))
	}
	if damage != "" && damage != r.Damage {
		happened = backup.Event(*r, cluster.Error, "RepositoryDamaged", "is damaged, so back up to a new one now: "+damage)
	}
	r.Damage = damage
	return happened
}

// retain forgets the archives that the policy does not keep, and then deletes the tenants' backups
// that no remaining archive needs. It reads the archives' manifests, because the store may be older
// than the archives. restic keeps an image while any archive contains it.
func (j *job) retain(ctx context.Context, repository Restic) error {
	listing, err := Archives(ctx, repository)
	switch {
	case err != nil:
		return err
	case listing.Unreadable > 0:
		return fmt.Errorf("%d of its snapshots cannot be read; run `restic check` on it", listing.Unreadable)
	case j.r.Keep == cluster.Retention{}, claimedLater(j.r, listing.Snapshots), len(listing.Snapshots) == 0:
		return nil
	}
	kept, expired := divide(j.r, listing.Snapshots, time.Now())
	needed := map[string]bool{}
	for _, id := range kept {
		manifest, err := ReadManifest(ctx, repository, id)
		if err != nil {
			return err
		}
		for _, tenant := range manifest.Tenants {
			for _, b := range tenant.Backups {
				needed[b.ID] = true
			}
		}
	}
	// Forget only after reading the kept archives: an expired one may be the last that is readable.
	if err := repository.Forget(ctx, expired); err != nil {
		return err
	}
	view := j.env.Store.Latest()
	for _, child := range childrenOf(view, j.r.ID) {
		// Skip a tenant whose run outlasted the archive: only the next archive lists those backups.
		if child.ReadOnly || child.Damage != "" || child.Run.Unfinished() || child.Run.Finished.After(listing.Snapshots[len(listing.Snapshots)-1].Time) {
			continue
		}
		for b := range state.Backups.By(view, state.ByRepository, child.ID) {
			if (b.State == cluster.CopyReady || b.State == cluster.CopyLost) && !needed[backup.OriginOf(b)] {
				if err := j.expire(ctx, b.ID); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// divide splits archive ids into kept and expired. An archive dated in the future is kept, and
// displaces no other.
func divide(r cluster.Repository, archives []restic.Snapshot, now time.Time) (kept, expired []string) {
	var past []string
	var times []time.Time
	for _, s := range slices.Backward(archives) {
		if s.Time.After(now) {
			kept = append(kept, s.ID)
		} else {
			past, times = append(past, s.ID), append(times, s.Time)
		}
	}
	for n, keep := range backup.Kept(r.Keep, r.TimeZone, times) {
		if keep {
			kept = append(kept, past[n])
		} else {
			expired = append(expired, past[n])
		}
	}
	return kept, expired
}

// expire begins to delete a tenant's backup, unless it is being restored.
func (j *job) expire(ctx context.Context, id string) error {
	return update(ctx, j.env.Store, func(tx store.Tx) error {
		b, err := state.Backups.Get(tx, id)
		if err != nil || b.State != cluster.CopyReady && b.State != cluster.CopyLost || subject.CheckUnused(tx, b.Tenant, b.ID) != nil {
			return nil
		}
		b.State = cluster.CopyDeleting
		return state.Backups.Put(tx, b)
	})
}

// verify checks all data of the cluster's repository, and asks nodes to check the managed ones.
func (j *job) verify(ctx context.Context) error {
	begun := time.Now().UTC()
	if err := j.note(ctx, cluster.CopyProgress{Step: "verifying"}); err != nil {
		return err
	}
	for _, child := range childrenOf(j.env.Store.Latest(), j.r.ID) {
		if err := change(ctx, j.env.Store, child.ID, func(r *cluster.Repository) (none cluster.Event) { r.Verifying = true; return none }); err != nil {
			return err
		}
	}
	var damage []string
	repository, failure := j.open(j.r)
	if failure == nil {
		failure = repository.Check(ctx, 100)
	}
	if errors.Is(failure, restic.ErrDamaged) {
		failure, damage = nil, []string{damaged}
	}
	err := j.follow(ctx, begun, func(children []cluster.Repository, late bool) (bool, error) {
		if !late && slices.ContainsFunc(children, func(child cluster.Repository) bool { return child.Verifying }) {
			return false, nil
		}
		for _, child := range children {
			owner, _ := state.Tenants.Get(j.env.Store.Latest(), child.Tenant)
			switch {
			case child.VerifiedAll.Before(begun):
				failure = cmp.Or(failure, fmt.Errorf("tenant %s: %s", owner.Name, cmp.Or(child.Reason, "its verification has not finished")))
			case child.Damage != "":
				damage = append(damage, "tenant "+owner.Name+": "+child.Damage)
			}
		}
		return true, nil
	})
	if err != nil || ctx.Err() != nil {
		return err
	}
	return j.change(ctx, func(r *cluster.Repository) cluster.Event {
		found := state.Clip(strings.Join(backup.Abridge(damage), "; "))
		if r.Verifying = false; failure != nil {
			return record(r, "verify its data", cmp.Or(found, r.Damage), failure)
		}
		r.Verified, r.VerifiedAll = time.Now().UTC(), time.Now().UTC()
		return record(r, "", found, nil)
	})
}
