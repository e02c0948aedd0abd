package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	// Timers use the monotonic clock but schedules use the wall clock, so sleeps are capped.
	longestSleep = time.Minute
	// longestRest is the longest interval between two plans for a repository.
	longestRest = 6 * time.Hour
	batchSize   = 32
)

// Run is the control loop. It skips cluster repositories; see package clusterbackup.
func Run(ctx context.Context, env loop.Env) error {
	ctx = store.MakingRoom(ctx) // backups must go on while the store's disk is full
	r := &runner{env: env, calls: loop.NewCalls(env), notes: map[string]*note{}}
	return loop.Supervise(ctx, env, r.round, state.Repositories, state.Backups, state.DeletedBackups, state.Restores, state.Restorations)
}

type runner struct {
	env   loop.Env
	calls *loop.Calls
	notes map[string]*note // by repository
	// A cancelled task may still be running, so each repository has a semaphore: a backup takes one
	// unit, and maintenance takes all.
	inUse sync.Map // *semaphore.Weighted, by repository
}

// note caches a repository's last plan, so that a round plans only the repositories that changed.
type note struct {
	seen    summary
	chore   chore
	until   time.Time
	run     uint64
	refused map[string]string // in that run; see situation
	backlog backlog
}

// summary changes whenever a repository may need another step. Only a step adds an unfinished
// backup.
type summary struct {
	row                  *cluster.Repository // the store's version
	unfinished, deleting int
	reading, unsettled   bool
}

// round takes one step for each repository, so tenants take turns.
func (r *runner) round(ctx context.Context, workers *loop.Workers) (due time.Time, err error) {
	view := r.env.Store.Latest()
	unsettled := state.Restored(view)
	queued, deleting, reading := map[string]int{}, map[string]int{}, map[string]bool{}
	for _, active := range []cluster.CopyState{cluster.CopyPending, cluster.CopyRunning} {
		for b := range state.Backups.By(view, state.ByState, string(active)) {
			if queued[b.Repository]++; !unsettled {
				workers.Keep("backup/"+b.ID, func(ctx context.Context) error { return r.backUp(ctx, b.ID) })
			}
		}
	}
	for _, b := range allBy(view, state.ByState, string(cluster.CopyDeleting)) {
		deleting[b.Repository]++
	}
	for restore := range state.Restores.By(view, state.ByState, string(cluster.CopyRunning)) {
		if b := state.Backups.Peek(view, restore.Source.Backup); b != nil {
			reading[b.Repository] = true
		}
	}
	notes := map[string]*note{}
	for repository := range state.Repositories.All(view) {
		id := repository.ID
		if repository.Tenant == state.Operator {
			continue
		}
		n := r.notes[id]
		if n == nil || n.run != repository.Run.Number {
			n = &note{run: repository.Run.Number, refused: map[string]string{}}
		}
		now := summary{state.Repositories.Peek(view, id), queued[id], deleting[id], reading[id], unsettled}
		if rest := time.Until(n.until); now != n.seen || rest <= 0 || rest > longestRest {
			n.seen = now
			r.step(ctx, id, n)
		}
		if n.chore != "" {
			workers.Keep("repository/"+id, func(ctx context.Context) error { return r.maintain(ctx, id) })
		}
		notes[id], due = n, earlier(due, earlier(n.until, time.Now().Add(longestSleep)))
	}
	for id := range r.notes {
		if notes[id] == nil {
			r.inUse.Delete(id)
		}
	}
	r.notes = notes
	return due, nil
}

func (r *runner) step(ctx context.Context, id string, n *note) {
	next, err := advance(ctx, r.env.Store, id, n)
	now := time.Now().Round(0) // only the wall clock
	switch {
	case err != nil:
		if n.until = now.Add(time.Second); ctx.Err() == nil {
			r.env.Logger.Warn("cannot advance a repository; retrying", slog.String("repository", id), slog.Any("error", err))
		}
	case next.writes():
		n.chore, n.until = "", now
	default:
		n.chore, n.until = next.chore, earlier(next.at, now.Add(longestRest))
	}
}

// advance executes the next step of a repository. If the store refuses to add a backup, advance
// records that in the note, and returns the step without an error.
func advance(ctx context.Context, db store.Store, id string, n *note) (next step, err error) {
	for _, batch := range []int{batchSize, 1} {
		_, err = db.Update(ctx, func(tx store.Tx) error {
			r, err := state.Repositories.Get(tx, id)
			if next = (step{}); err != nil {
				return nil
			}
			view := db.Latest() // a transaction cannot read so many rows by their keys
			var decided bool
			if next, decided = n.backlog.next(view, r, n.refused); !decided {
				s, _ := situationOf(tx, id)
				s.batch, s.refused = batch, n.refused
				if r.Run.Unfinished() && r.State != cluster.CopyDeleting {
					s.inventory = inventoryOf(view, r.Tenant)
				}
				next = plan(s)
			}
			return take(tx, r, next)
		})
		if !errors.Is(err, store.ErrTooLarge) {
			break
		}
	}
	if err == nil && next.backlog != nil {
		n.backlog = next.backlog
	}
	switch {
	case next.add != nil && errors.Is(err, cluster.ErrOverQuota):
		n.refused[""] = sentence(err)
	case next.add != nil && errors.Is(err, store.ErrTooLarge):
		_, subject, _ := next.add.Subject.Identify()
		n.refused[subject] = sentence(err)
	default:
		return next, err
	}
	return next, nil
}

// situationOf reads a repository's situation, except for the inventory.
func situationOf(r store.Reader, id string) (s situation, found bool) {
	repository, err := state.Repositories.Get(r, id)
	if err != nil {
		return s, false
	}
	s = situation{
		repository: repository,
		backups:    allBy(r, state.ByRepository, id),
		restored:   map[string]bool{},
		unsettled:  state.Restored(r),
		now:        time.Now().UTC(),
		batch:      batchSize,
	}
	for restore := range state.Restores.By(r, state.ByTenant, repository.Tenant) {
		if b := state.Backups.Peek(r, restore.Source.Backup); b != nil && b.Repository == id && restore.Finished.IsZero() {
			s.restored[b.ID], s.reading = true, s.reading || restore.State == cluster.CopyRunning
		}
	}
	s.census = sync.OnceValue(func() census { return censusOf(r, repository.Tenant, s.ready()) })
	return s, true
}

// take writes a step.
func take(tx store.Tx, r cluster.Repository, next step) (err error) {
	if next.add != nil {
		b := *next.add
		b.ID, b.Name = uuid.NewString(), freeName(tx, b.Tenant, nameOf(b.Subject, b.Created))
		if err := state.Backups.Add(tx, b); err != nil {
			return err
		}
	}
	for _, b := range next.put {
		_, missing := state.Backups.Get(tx, b.ID) // conflicts with a deletion, or a new mark
		err = errors.Join(err, missing, state.Backups.Put(tx, b))
	}
	for _, b := range next.remove {
		err = errors.Join(err, tableOf(b).Remove(tx, b))
	}
	err = errors.Join(err, Expire(tx, r, next.expire), Erase(tx, next.erase))
	switch {
	case next.forget:
		err = errors.Join(err, state.Repositories.Remove(tx, r))
	case next.repository != nil:
		err = errors.Join(err, state.Repositories.Put(tx, *next.repository))
	}
	return errors.Join(err, state.PutEvent(tx, next.event))
}

// nameOf names a backup after its subject and its time in UTC. The result has room for a suffix.
func nameOf(s cluster.Subject, at time.Time) string {
	noun, id, name := s.Identify()
	name = cmp.Or(name, noun+"-"+id[:8])
	return strings.TrimRight(name[:min(len(name), 40)], "-") + at.UTC().Format("-20060102-150405")
}

// freeName adds a number to a name that another of the tenant's backups has.
func freeName(r store.Reader, tenant, wanted string) string {
	for n, name := 2, wanted; ; n, name = n+1, fmt.Sprintf("%.56s-%d", wanted, n) {
		if len(allBy(r, state.ByName, tenant+"/"+name)) == 0 {
			return name
		}
	}
}
