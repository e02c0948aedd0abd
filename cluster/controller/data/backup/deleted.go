package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// A backup that is deleted or expires moves to state.DeletedBackups, and stays in its repository
// for a Week. The forget chore erases backups in the deleting state, whichever table they are in.

// keptInFull is how many expired backups of the same data stay before [Surplus] thins them out.
const keptInFull = 100

func tableOf(b cluster.Backup) *state.Owned[cluster.Backup] {
	if b.Deleted.IsZero() {
		return state.Backups
	}
	return state.DeletedBackups
}

// allBy returns the listed and the deleted backups with a value in an index.
func allBy(r store.Reader, index, value string) []cluster.Backup {
	return slices.AppendSeq(slices.Collect(state.Backups.By(r, index, value)), state.DeletedBackups.By(r, index, value))
}

// Removal says how a backup is deleted.
type Removal struct {
	Purge    bool // erase it now, and free its space
	Operator bool // the caller is an operator, who may delete a managed backup of lost data
}

// Delete takes a backup off the list. An unfinished one is cancelled, and stays as failed, so that
// its run does not count as complete.
func Delete(tx store.Tx, b *cluster.Backup, how Removal) error {
	r, err := state.Repositories.Get(tx, b.Repository)
	if err != nil {
		return state.NoSuch("backup", b.Name)
	}
	if givenUp := how.Operator && !how.Purge && len(b.Lost) > 0; !givenUp {
		err = CheckOwn(r)
	}
	if err := cmp.Or(err, CheckSettled(tx), checkUnused(tx, *b)); err != nil {
		return err
	}
	switch {
	case b.State == cluster.CopyFailed:
		return state.Backups.Remove(tx, *b)
	case unfinished(*b):
		b.State, b.Reason, b.Progress = cluster.CopyFailed, "it was cancelled on request", cluster.CopyProgress{}
		return state.Backups.Put(tx, *b)
	case r.ReadOnly:
		return readOnly(r)
	case how.Purge, b.State == cluster.CopyDeleting:
		b.State = cluster.CopyDeleting
		event := Event(r, cluster.Info, "BackupsPurged", "is erasing backup "+b.Name+" on request.")
		return errors.Join(tableOf(*b).Put(tx, *b), PruneSoon(tx, r.ID), state.PutEvent(tx, event))
	case !roomForDeleted(tx, *b):
		return fmt.Errorf("%w: the tenant cannot keep more deleted backups; ask an operator to raise the quotas %s, or erase backup %s with --purge",
			cluster.ErrOverQuota, deletedQuotas, b.Name)
	}
	event := Event(r, cluster.Info, "BackupDeleted", "keeps the deleted backup "+b.Name+" for seven days; `ciao undelete backup "+b.Name+"` brings it back.")
	return errors.Join(unlist(tx, b), state.PutEvent(tx, event))
}

// Purge begins to erase a deleted backup, and to free its space.
func Purge(tx store.Tx, b *cluster.Backup) error { return Delete(tx, b, Removal{Purge: true}) }

// Undelete returns a deleted backup to the list. It writes nothing to the repository, which may
// therefore be read-only or the cluster's.
func Undelete(tx store.Tx, b *cluster.Backup) error {
	r, err := state.Repositories.Get(tx, b.Repository)
	switch {
	case err != nil, r.State == cluster.CopyDeleting:
		return state.NoSuch(state.DeletedBackups.Any.Word(), b.Name)
	case b.State != cluster.CopyDeleted:
		return state.Conflictf("backup %s is already being erased; `ciao list backups --deleted` shows the others", b.Name)
	}
	if err := state.DeletedBackups.Remove(tx, *b); err != nil {
		return err
	}
	b.State, b.Deleted, b.Expired, b.Undeleted = cluster.CopyReady, time.Time{}, false, time.Now().UTC()
	if b.Reason != "" { // only a verification gives a finished backup a reason
		b.State = cluster.CopyLost
	}
	return cmp.Or(state.Backups.Add(tx, *b), state.PutEvent(tx, Event(r, cluster.Info, "BackupUndeleted", "lists backup "+b.Name+" again.")))
}

func unlist(tx store.Tx, b *cluster.Backup) error {
	err := state.Backups.Remove(tx, *b)
	b.State, b.Deleted = cluster.CopyDeleted, time.Now().UTC()
	return errors.Join(err, state.DeletedBackups.Put(tx, *b))
}

const deletedQuotas = "stored_deleted_backups and stored_deleted_backups_mib"

func roomForDeleted(r store.Reader, b cluster.Backup) bool {
	return b.Managed || !slices.ContainsFunc(state.Allowances(r, b.Tenant), func(a state.Allowance) bool {
		return a.Word == state.DeletedBackups.Any.Word() && !a.Limit.Allows(a.Used+1)
	})
}

// Expire deletes backups that retention no longer keeps, except those that have
// become exempt or are being restored. Beyond the tenant's quota they are erased at once, because
// keeping them would eventually prevent new backups.
func Expire(tx store.Tx, r cluster.Repository, backups []cluster.Backup) (err error) {
	var deleted, erased []string
	for _, planned := range backups {
		switch b, missing := state.Backups.Get(tx, planned.ID); {
		case missing != nil, !stored(b), Exemption(b, time.Now()) != "", checkUnused(tx, b) != nil:
		case roomForDeleted(tx, b):
			b.Expired, deleted = true, append(deleted, b.Name)
			err = errors.Join(err, unlist(tx, &b))
		default:
			b.State, erased = cluster.CopyDeleting, append(erased, b.Name)
			err = errors.Join(err, state.Backups.Put(tx, b))
		}
	}
	if len(deleted) > 0 {
		what := "no longer keeps " + strings.Join(Abridge(deleted), ", ") + "; `ciao list backups --deleted` shows what can be undeleted."
		err = errors.Join(err, state.PutEvent(tx, Event(r, cluster.Info, "BackupsExpired", what)))
	}
	if len(erased) > 0 {
		what := "is erasing " + strings.Join(Abridge(erased), ", ") + " on expiry, because one of the quotas " + deletedQuotas + " is used up."
		err = errors.Join(err, state.PutEvent(tx, Event(r, cluster.Warning, "BackupsPurged", what)))
	}
	return err
}

// Erase begins to erase deleted backups, except those that were undeleted since.
func Erase(tx store.Tx, backups []cluster.Backup) (err error) {
	for _, planned := range backups {
		if b, missing := state.DeletedBackups.Get(tx, planned.ID); missing == nil {
			b.State = cluster.CopyDeleting
			err = errors.Join(err, state.DeletedBackups.Put(tx, b))
		}
	}
	return err
}

// PruneSoon makes the weekly pruning of a tenant's repository due now.
func PruneSoon(tx store.Tx, id string) error {
	r, err := state.Repositories.Get(tx, id)
	if err != nil {
		return nil
	}
	r.Pruned, r.Retry = time.Now().UTC().Add(-Week), time.Time{}
	return state.Repositories.Put(tx, r)
}

// CheckPurge refuses to erase all deleted backups of a repository that cannot be pruned.
func CheckPurge(view store.Reader, r cluster.Repository) error {
	switch {
	case r.ReadOnly:
		return readOnly(r)
	case r.Damage != "":
		return state.Conflictf("repository %s is damaged, so a deleted backup may be the only intact one; back up to a new repository", r.Name)
	}
	return CheckSettled(view)
}

// purgeAll begins to erase the deleted backups of a repository, and to free their space.
func (m *Manager) purgeAll(ctx context.Context, r cluster.Repository) error {
	deleted := slices.Collect(state.DeletedBackups.By(m.Store.Latest(), state.ByRepository, r.ID))
	if err := InBatches(ctx, m.Store, deleted, Erase); err != nil {
		return err
	}
	event := Event(r, cluster.Info, "BackupsPurged", fmt.Sprintf("is erasing its deleted backups on request: %d.", len(deleted)))
	return m.update(ctx, func(tx store.Tx) error { return errors.Join(PruneSoon(tx, r.ID), state.PutEvent(tx, event)) })
}

// InBatches changes any number of backups, in as many transactions as their rows need.
func InBatches(ctx context.Context, db store.Store, backups []cluster.Backup, change func(store.Tx, []cluster.Backup) error) error {
	for size := batchSize; len(backups) > 0; {
		size = min(size, len(backups))
		switch _, err := db.Update(ctx, func(tx store.Tx) error { return change(tx, backups[:size]) }); {
		case errors.Is(err, store.ErrTooLarge) && size > 1:
			size /= 2
		case err != nil:
			return state.Classify(err)
		default:
			backups = backups[size:]
		}
	}
	return nil
}

// Deadline returns when a repository erases what was deleted at a given time. A take-over restarts
// the wait, because the previous cluster may have undeleted it.
func Deadline(r cluster.Repository, deleted time.Time) time.Time {
	return latest(deleted, r.Claimed).Add(Week)
}

// Surplus reports which expired backups of the same data are erased before their deadline, so that
// frequent runs do not pile up thousands. times are sorted newest first. The first of each hour
// always stays, so later runs cannot displace it.
func Surplus(times []time.Time) []bool {
	surplus := make([]bool, len(times))
	for n := keptInFull; n+1 < len(times); n++ {
		surplus[n] = times[n].Truncate(time.Hour).Equal(times[n+1].Truncate(time.Hour))
	}
	return surplus
}

// Erasable returns the deleted backups that are due to be erased, and the next deadline of others.
func Erasable(r cluster.Repository, backups []cluster.Backup, now time.Time) (due []cluster.Backup, next time.Time) {
	expired := map[string][]cluster.Backup{} // by series
	for _, b := range backups {
		switch deadline := Deadline(r, b.Deleted); {
		case b.State != cluster.CopyDeleted:
		case !now.Before(deadline):
			due = append(due, b)
		default:
			if next = earlier(next, deadline); b.Expired {
				key := lineagesOf(b).key()
				expired[key] = append(expired[key], b)
			}
		}
	}
	for _, group := range expired {
		sorting.Sort(group, newestFirst)
		for n, surplus := range Surplus(timesOf(group)) {
			if surplus {
				due = append(due, group[n])
			}
		}
	}
	return due, next
}
