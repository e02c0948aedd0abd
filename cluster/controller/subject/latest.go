package subject

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// LatestRef is the name with which users select the result of [Latest].
const LatestRef = "latest"

// Latest returns the [Newest] of the tenant's snapshots and backups that a target can be rolled
// back to. It skips the snapshots that rollbacks have made.
func Latest(r store.Reader, tenant string, t Target) (Copy, error) {
	var usable []Copy
	consider := func(c Copy) {
		if c.state == cluster.CopyReady && t.isOf(c) {
			if r, err := t.match(c); err == nil && !t.awayFrom(c, r) {
				usable = append(usable, c)
			}
		}
	}
	for b := range state.Backups.By(r, state.ByTenant, tenant) {
		consider(FromBackup(b))
	}
	for s := range state.Snapshots.By(r, state.ByTenant, tenant) {
		if s.Restore == "" {
			consider(FromSnapshot(s))
		}
	}
	latest, found := Newest(r, usable)
	if !found {
		return latest, fmt.Errorf("%w: %s has no snapshot or backup that is ready", cluster.ErrNotFound, t.title())
	}
	_, err := Get(r, latest.Source) // protects it
	return latest, err
}

// damageMargin is how much older a copy may be to replace a backup in a damaged repository. It is
// short, because that backup may well be intact, and its restore fails visibly if it is not.
const damageMargin = 15 * time.Minute

// Newest sorts copies, and returns the newest. If its repository is damaged, Newest prefers a copy
// that is almost as recent, whose restore then has a warning.
func Newest(r store.Reader, copies []Copy) (_ Copy, found bool) {
	if len(copies) == 0 {
		return Copy{}, false
	}
	sorting.SortStable(copies, func(a, b Copy) int { return b.Taken.Compare(a.Taken) })
	newest := copies[0]
	for n, c := range copies {
		if newest.Taken.Sub(c.Taken) <= damageMargin && c.damage(r) == "" {
			if n > 0 {
				c.warning = fmt.Sprintf("%s is used instead of the newer %s, whose repository is damaged", c.Title, newest.Title)
			}
			return c, true
		}
	}
	return newest, true
}

// damage returns a warning if the copy is in a damaged repository.
func (c Copy) damage(r store.Reader) string {
	if c.repository == "" {
		return ""
	}
	repository := state.Repositories.Peek(r, c.repository)
	if repository == nil || repository.Damage == "" {
		return ""
	}
	return fmt.Sprintf("repository %s is damaged; if the restore of %s fails, roll back to another backup by its name", repository.Name, c.Title)
}
