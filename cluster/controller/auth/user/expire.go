package user

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	sweepEvery = 10 * time.Minute
	// removalsPerTransaction leaves room for the rows that each removal reads and releases.
	removalsPerTransaction = 30
)

// Run implements loop.Func. It deletes what has expired. That only frees space: every credential is
// checked when it is used.
func Run(ctx context.Context, env loop.Env) error {
	return loop.Follow(ctx, env, func(ctx context.Context) (time.Time, error) {
		var planned []removal
		_, err := env.Store.Update(store.MakingRoom(ctx), func(tx store.Tx) error {
			// Planning in the transaction would depend on the user of every session.
			planned = plan(env.Store.Latest(), time.Now())
			for _, remove := range planned[:min(len(planned), removalsPerTransaction)] {
				if err := remove(tx); err != nil {
					return err
				}
			}
			return nil
		})
		if len(planned) > removalsPerTransaction {
			return time.Now(), err
		}
		return time.Now().Add(sweepEvery), err
	}, state.Tenants)
}

// removal deletes one row, unless it has changed since it was planned.
type removal func(store.Tx) error

// plan returns the removals that are due.
func plan(r store.Reader, now time.Time) (due []removal) {
	due = expired(due, r, state.Sessions,
		func(s state.Session) string { return s.Digest },
		func(r store.Reader, s state.Session) bool { return ended(r, s, now) },
		func(tx store.Tx, s state.Session) error { return state.Sessions.Delete(tx, s.Digest) })
	due = expired(due, r, state.UsedIDTokens,
		func(t state.UsedIDToken) string { return t.Digest },
		func(_ store.Reader, t state.UsedIDToken) bool { return now.After(t.Expires) },
		func(tx store.Tx, t state.UsedIDToken) error { return state.UsedIDTokens.Delete(tx, t.Digest) })
	due = expired(due, r, state.APIKeys.Table,
		func(k state.APIKey) string { return k.ID },
		func(_ store.Reader, k state.APIKey) bool { return now.Sub(k.Expires) > keyMemory },
		state.APIKeys.Remove)
	due = expired(due, r, state.DeletedKeys,
		func(k state.DeletedKey) string { return k.Digest },
		func(r store.Reader, k state.DeletedKey) bool {
			return k.Tenant != state.Operator && !state.Tenants.Has(r, k.Tenant)
		},
		func(tx store.Tx, k state.DeletedKey) error { return state.DeletedKeys.Delete(tx, k.Digest) })
	return expired(due, r, state.Users.Table,
		func(u state.User) string { return u.ID },
		func(_ store.Reader, u state.User) bool { return u.Newcomer && now.Sub(u.Seen) > NewcomerLife },
		state.Users.Remove)
}

// expired appends the removals of one table, up to one more than a transaction holds.
func expired[T any](due []removal, r store.Reader, table *store.Table[T], key func(T) string, over func(store.Reader, T) bool, remove func(store.Tx, T) error) []removal {
	for row := range table.All(r) {
		if len(due) > removalsPerTransaction {
			break
		}
		if over(r, row) {
			due = append(due, func(tx store.Tx) error {
				if row, missing := table.Get(tx, key(row)); missing == nil && over(tx, row) {
					return remove(tx, row)
				}
				return nil
			})
		}
	}
	return due
}
