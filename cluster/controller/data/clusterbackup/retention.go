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
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
)

// maxExpired bounds Repository.Expired. Further archives stay until there is room in it.
const maxExpired = 500

// retain applies the policy. An archive that it does not keep expires, and is forgotten a week
// later. A tenant's backup is kept as long as an archive needs it. retain reads these dependencies
// from the manifests, because the store may be older than the archives. restic keeps an image while
// any archive contains it.
func (j *job) retain(ctx context.Context, repository Restic, purge bool) error {
	listing, err := Archives(ctx, repository)
	switch {
	case err != nil:
		return err
	case listing.Unreadable > 0:
		return fmt.Errorf("%d of its snapshots cannot be read; run `restic check` on it", listing.Unreadable)
	case claimedLater(j.r, listing.Snapshots), len(listing.Snapshots) == 0:
		return nil
	case j.r.Keep == cluster.Retention{} && !purge:
		return j.recordExpired(ctx, nil)
	}
	d := divide(j.r, listing.Snapshots, time.Now().UTC(), purge)
	d.needs, err = j.needsOf(ctx, repository, d)
	if err != nil {
		return err
	}
	// Forget only after reading the kept archives: an expired one may be the last that is readable.
	var ids []string
	for _, s := range d.erased {
		ids = append(ids, s.ID)
	}
	if err := repository.Forget(ctx, ids); err != nil {
		return err
	}
	if err := j.recordExpired(ctx, d.expired); err != nil {
		return err
	}
	return j.retainTenants(ctx, d, listing.Snapshots[len(listing.Snapshots)-1].Time, purge)
}

// division groups the archives by the outcome of retention.
type division struct {
	kept, expired, erased []restic.Snapshot
	needs                 map[string][]string // by archive, the ids of the tenants' backups
}

func (d division) neededBy(archives []restic.Snapshot) map[string]bool {
	needed := map[string]bool{}
	for _, s := range archives {
		for _, id := range d.needs[s.ID] {
			needed[id] = true
		}
	}
	return needed
}

// divide applies the policy to archives, which are sorted oldest first. An archive dated in the
// future is kept, and displaces no other.
func divide(r cluster.Repository, archives []restic.Snapshot, now time.Time, purge bool) (d division) {
	var past, unwanted []restic.Snapshot
	for _, s := range slices.Backward(archives) {
		if s.Time.After(now) {
			d.kept = append(d.kept, s)
		} else {
			past = append(past, s)
		}
	}
	for n, keep := range backup.Kept(r.Keep, r.TimeZone, timesOf(past)) {
		if keep {
			d.kept = append(d.kept, past[n])
		} else {
			unwanted = append(unwanted, past[n])
		}
	}
	for n, surplus := range backup.Surplus(timesOf(unwanted)) {
		if s := unwanted[n]; purge || surplus || !now.Before(backup.Deadline(r, cmp.Or(r.Expired[s.ID], now))) {
			d.erased = append(d.erased, s)
		} else {
			d.expired = append(d.expired, s)
		}
	}
	return d
}

func timesOf(archives []restic.Snapshot) (times []time.Time) {
	for _, s := range archives {
		times = append(times, s.Time)
	}
	return times
}

// needsOf reads which backups each archive needs. It reads the kept archives every time, to prove
// that they are usable, and the others once.
func (j *job) needsOf(ctx context.Context, repository Restic, d division) (map[string][]string, error) {
	cached, _ := j.needs.Load(j.r.ID)
	known, _ := cached.(map[string][]string)
	needs := map[string][]string{}
	for n, s := range slices.Concat(d.kept, d.expired, d.erased) {
		ids, found := known[s.ID]
		if kept := n < len(d.kept); kept || !found {
			manifest, err := ReadManifest(ctx, repository, s.ID)
			if err != nil && (kept || !errors.Is(err, restic.ErrDamaged)) {
				return nil, err
			}
			ids = nil
			for _, tenant := range manifest.Tenants {
				for _, b := range tenant.Backups {
					ids = append(ids, b.ID)
				}
			}
		}
		needs[s.ID] = ids
	}
	j.needs.Store(j.r.ID, needs)
	return needs, nil
}

// recordExpired stores when each of the archives expired, and reports the new ones.
func (j *job) recordExpired(ctx context.Context, archives []restic.Snapshot) error {
	return j.change(ctx, func(r *cluster.Repository) (none cluster.Event) {
		var names []string
		since := map[string]time.Time{}
		for _, s := range archives[max(len(archives)-maxExpired, 0):] {
			if since[s.ID] = cmp.Or(r.Expired[s.ID], time.Now().UTC()); r.Expired[s.ID].IsZero() {
				names = append(names, titleOf(s))
			}
		}
		if r.Expired = since; len(names) == 0 {
			return none
		}
		return backup.Event(*r, cluster.Info, "BackupsExpired", "no longer keeps archive "+strings.Join(backup.Abridge(names), ", ")+
			"; `ciao show repository "+r.Name+"` lists the expired archives that can still be restored.")
	})
}

// retainTenants expires the backups that no kept archive needs. It erases deleted backups that are
// due, unless a kept or expired archive needs them. saved is the time of the newest archive.
func (j *job) retainTenants(ctx context.Context, d division, saved time.Time, purge bool) error {
	db, byKept, byExpired, byErased := j.env.Store, d.neededBy(d.kept), d.neededBy(d.expired), d.neededBy(d.erased)
	for _, child := range childrenOf(db.Latest(), j.r.ID) {
		if child.ReadOnly || child.Damage != "" || child.Run.Unfinished() {
			continue
		}
		unwanted := slices.DeleteFunc(slices.Collect(state.Backups.By(db.Latest(), state.ByRepository, child.ID)), func(b cluster.Backup) bool {
			// If the tenant's run outlasted the archive, only the next archive lists its backups.
			id := backup.OriginOf(b)
			return j.r.Keep == cluster.Retention{} || byKept[id] || child.Run.Finished.After(saved) && !byExpired[id] && !byErased[id]
		})
		if err := backup.InBatches(ctx, db, unwanted, func(tx store.Tx, batch []cluster.Backup) error { return backup.Expire(tx, child, batch) }); err != nil {
			return err
		}
		due := slices.DeleteFunc(slices.Collect(state.DeletedBackups.By(db.Latest(), state.ByRepository, child.ID)), func(b cluster.Backup) bool {
			return byKept[backup.OriginOf(b)] || byExpired[backup.OriginOf(b)]
		})
		if !purge {
			due, _ = backup.Erasable(child, due, time.Now())
		}
		err := backup.InBatches(ctx, db, due, backup.Erase)
		if err == nil && purge {
			err = update(ctx, db, func(tx store.Tx) error { return backup.PruneSoon(tx, child.ID) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}
