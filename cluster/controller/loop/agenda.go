package loop

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/fair"
)

// Timers follow the monotonic clock, and stored times the wall clock. So an agenda checks its
// reminders at least this often.
const longestSleep = time.Minute

// Agenda runs a loop whose work is caused by tenants. It takes one step for one row at a time, and
// tenants take turns. The zero value is ready. Call its other methods only from the functions that
// Run calls.
type Agenda struct {
	queue     fair.Queue[string]
	throttle  fair.Throttle
	reminders map[string]reminder        // by id
	blocked   map[string]map[string]bool // ids, by tenant
	alarm     *time.Timer
	rings     time.Time // when the alarm fires; zero if it is not set
}

// Step takes the next step for a tenant's row.
type Step func(ctx context.Context, tenant, id string)

type reminder struct {
	tenant string
	at     time.Time
}

// Add schedules a step for a tenant's row. With an empty id it only notes that the tenant is
// active, so that busy tenants leave it processor time.
func (a *Agenda) Add(tenant, id string) {
	a.throttle.Note(tenant)
	if id != "" {
		a.queue.Add(tenant, id)
	}
}

// Remind schedules a step for a row at the given time. An earlier step of the row cancels the
// reminder. Remind ignores the zero time.
func (a *Agenda) Remind(tenant, id string, at time.Time) {
	if at.IsZero() {
		return
	}
	if before, has := a.reminders[id]; !has || at.Before(before.at) {
		a.reminders[id] = reminder{tenant, at}
	}
	sleep := min(time.Until(at), longestSleep)
	if rings := time.Now().Add(sleep); a.rings.IsZero() || rings.Before(a.rings) {
		a.rings = rings
		a.alarm.Reset(sleep)
	}
}

// Block schedules a step for a row when its tenant may have more room: when the tenant's quota,
// usage or volumes change, provided that Run watches their tables. An earlier step of the row
// unblocks it.
func (a *Agenda) Block(tenant, id string) {
	if a.blocked[tenant] == nil {
		a.blocked[tenant] = map[string]bool{}
	}
	a.blocked[tenant][id] = true
}

// Unblock adds the blocked rows of a tenant.
func (a *Agenda) Unblock(tenant string) {
	for id := range a.blocked[tenant] {
		a.Add(tenant, id)
	}
	delete(a.blocked, tenant)
}

// Run calls follow for each commit that changes the tables, beginning with a resync, and step for
// each row that is added. It follows all commits before each step, so a tenant's new work waits for
// only one step of each other tenant. It returns nil when ctx ends, and an error if the store
// closes.
func (a *Agenda) Run(ctx context.Context, env Env, follow func(store.Commit), step Step, tables ...store.AnyTable) error {
	a.reminders, a.blocked, a.alarm = map[string]reminder{}, map[string]map[string]bool{}, time.NewTimer(0)
	defer a.alarm.Stop()
	commits := env.Store.Watch(ctx, store.WatchOptions{Tables: names(tables), Ready: 256})
	for ctx.Err() == nil {
		var commit store.Commit
		open, rang := true, false
		select {
		case commit, open = <-commits:
		case <-a.alarm.C:
			rang = true
		default:
			stepped, rested := a.stepNext(ctx, step)
			if stepped {
				continue
			}
			select {
			case commit, open = <-commits:
			case <-a.alarm.C:
				rang = true
			case <-rested:
				continue
			}
		}
		switch {
		case ctx.Err() != nil:
		case !open:
			return errClosed
		case rang:
			a.addDue()
		default:
			follow(commit)
			a.followRoom(commit)
		}
	}
	return nil
}

// stepNext takes the next step in the queue. If all tenants with work are throttled, it returns a
// channel that fires when the first may continue.
func (a *Agenda) stepNext(ctx context.Context, step Step) (stepped bool, rested <-chan time.Time) {
	shortest := longestSleep
	tenant, id, ok := a.queue.NextOf(func(tenant string) bool {
		rest := a.throttle.Rest(tenant)
		shortest = min(shortest, rest)
		return rest == 0
	})
	switch {
	case ok:
		delete(a.reminders, id)
		delete(a.blocked[tenant], id)
		begun := time.Now()
		step(ctx, tenant, id)
		a.throttle.Charge(tenant, begun)
	case a.queue.Len() > 0:
		rested = time.After(shortest)
	}
	return ok, rested
}

func (a *Agenda) addDue() {
	a.rings = time.Time{}
	now := time.Now()
	for id, r := range a.reminders {
		if now.Before(r.at) {
			a.Remind(r.tenant, id, r.at)
			continue
		}
		delete(a.reminders, id)
		a.Add(r.tenant, id)
	}
}

// followRoom unblocks the tenants that may have more room after a commit.
func (a *Agenda) followRoom(commit store.Commit) {
	if len(a.blocked) == 0 {
		return
	}
	for row := range state.Tenants.Changes(commit) {
		a.Unblock(row.Key)
	}
	for row := range state.Usages.Changes(commit) {
		a.Unblock(row.Key)
	}
	for row := range state.Volumes.Changes(commit) {
		a.Unblock(row.Old.Tenant)
	}
}
