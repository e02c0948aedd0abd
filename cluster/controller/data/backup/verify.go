package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// stored reports whether a backup was made, and is not being deleted.
func stored(b cluster.Backup) bool {
	return b.State == cluster.CopyReady || b.State == cluster.CopyLost
}

func snapshotsOf(b cluster.Backup) []string {
	ids := []string{b.Manifest}
	for _, part := range b.Parts {
		ids = append(ids, part.ID)
	}
	return ids
}

// verify checks a percentage of a repository's data. It also checks that the restic snapshots of
// all backups still exist, which restic cannot do. A backup with a missing snapshot is lost until
// that reappears. It is reported as damage only once, which keeps pruning from erasing its data
// before somebody investigates.
func (r *runner) verify(ctx context.Context, id string, due chore, percent int) (task.Result, error) {
	request := task.Maintain{VerifyPercent: percent}
	var expected []cluster.Backup
	for b := range state.Backups.By(r.env.Store.Latest(), state.ByRepository, id) {
		if stored(b) {
			expected, request.Expect = append(expected, b), append(request.Expect, snapshotsOf(b)...)
		}
	}
	result, err := r.work(ctx, id, due, request)
	if err != nil {
		return result, err
	}
	slices.Sort(result.Missing)
	lacks := func(b cluster.Backup) bool {
		return slices.ContainsFunc(snapshotsOf(b), func(id string) bool { _, found := slices.BinarySearch(result.Missing, id); return found })
	}
	changed := slices.DeleteFunc(expected, func(b cluster.Backup) bool { return lacks(b) == (b.State == cluster.CopyLost) })
	var lost []string
	for _, b := range changed {
		if lacks(b) {
			lost = append(lost, b.Name)
		}
	}
	if len(lost) > 0 {
		slices.Sort(lost)
		result.Damage = state.Clip(strings.TrimPrefix(result.Damage+"; it has lost the backups "+strings.Join(Abridge(lost), ", "), "; "))
		// Mark the repository first, because the next verification will not report these backups
		// again.
		if err := r.change(ctx, id, func(now *cluster.Repository) (none cluster.Event) { now.Damage = result.Damage; return none }); err != nil {
			return result, err
		}
	}
	for _, b := range changed {
		err := r.update(ctx, func(tx store.Tx) error {
			now, err := state.Backups.Get(tx, b.ID)
			if err != nil || !stored(now) {
				return nil
			}
			if now.State, now.Reason = cluster.CopyReady, ""; lacks(b) {
				now.State, now.Reason = cluster.CopyLost, "its repository no longer has all of it"
			}
			return state.Backups.Put(tx, now)
		})
		if err != nil {
			return result, fmt.Errorf("record the state of backup %s: %w", b.Name, err)
		}
	}
	return result, nil
}
