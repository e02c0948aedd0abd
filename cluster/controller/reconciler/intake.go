package reconciler

import (
	"cmp"
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	// window is how many new instances may be on their way to a node. The others stay in their
	// batches, so that every queue behind this one is short however much was requested (ADR 57).
	window = 256
	// A tenant with at most this many instances in batches may exceed the window by as much again.
	smallBacklog = 16
	// maxUnfolds bounds the transactions of one round that unfold batches.
	maxUnfolds = 16
)

// intake decides which batch is unfolded next, and when.
type intake struct {
	batches  map[string]folded
	backlog  map[string]int    // instances in batches, by tenant
	underway map[string]string // new instances that no node has acknowledged, and their tenants
	load     map[string]int    // instances in underway, by tenant
	arrivals []arrival         // of those instances, oldest first; it may include finished ones
	awaited  store.Revision    // of the last step, whose instances are not in underway before it is seen
	byAge    bool              // the next turn is the oldest batch's
	priority priority
}

// priority pauses large batches for one small tenant, whose instance and CNCI would otherwise queue
// behind them several times. A large batch runs between two such pauses, so it cannot starve.
type priority struct {
	tenant string // empty: no pause since a large batch last ran
	until  time.Time
}

// folded is a batch that has instances left.
type folded struct {
	tenant  string
	left    int
	created time.Time
	// since its last step; a batch that always fails must not block the others
	failures int
}

type arrival struct {
	instance string
	at       time.Time
}

func newIntake() intake {
	return intake{batches: map[string]folded{}, backlog: map[string]int{}, underway: map[string]string{}, load: map[string]int{}}
}

func (in *intake) observeBatch(b cluster.Batch) {
	in.set(b.ID, folded{tenant: b.Template.Tenant, left: b.Count - b.Unfolded, created: b.Template.Created})
}

func (in *intake) set(id string, b folded) {
	in.drop(id)
	in.batches[id] = b
	in.backlog[b.tenant] += b.left
}

func (in *intake) drop(id string) {
	b := in.batches[id]
	delete(in.batches, id)
	if in.backlog[b.tenant] -= b.left; in.backlog[b.tenant] == 0 {
		delete(in.backlog, b.tenant)
	}
}

// observeInstance counts a new instance until its node begins to start it, or it has a reason to
// wait.
func (in *intake) observeInstance(i *cluster.Instance, isNew bool) {
	switch waits := i.State == cluster.Pending || i.State == cluster.Scheduled; {
	case !waits || i.Reason != "":
		in.settle(i.ID)
	case isNew && in.underway[i.ID] == "":
		in.underway[i.ID] = i.Tenant
		in.load[i.Tenant]++
		in.arrivals = append(in.arrivals, arrival{i.ID, time.Now()})
	}
}

// settle takes an instance out of the window.
func (in *intake) settle(id string) {
	if tenant, counted := in.underway[id]; counted {
		delete(in.underway, id)
		if in.load[tenant]--; in.load[tenant] == 0 {
			delete(in.load, tenant)
		}
	}
}

// room returns what is free of the window. Instances that arrived up to stale no longer count, so
// that a silent node or CNCI cannot block other tenants.
func (in *intake) room(stale time.Time) int {
	for len(in.arrivals) > 0 && (in.underway[in.arrivals[0].instance] == "" || !in.arrivals[0].at.After(stale)) {
		in.settle(in.arrivals[0].instance)
		in.arrivals = in.arrivals[1:]
	}
	return window - len(in.underway)
}

// next returns the batch whose turn it is; empty if none may be unfolded now. Turns alternate
// between the tenant with the smallest backlog, who is then served at once, and the oldest batch,
// which then cannot starve.
//
// The tenant that has most of the window does not count against the others, so that it cannot shut
// them out.
func (in *intake) next(room int) (id string) {
	busiest := ""
	for tenant, load := range in.load {
		if load > in.load[busiest] {
			busiest = tenant
		}
	}
	rank := func(b folded) int {
		if in.byAge {
			return 0
		}
		return in.backlog[b.tenant]
	}
	var best folded
	for other, b := range in.batches {
		room := room
		if b.tenant != busiest {
			room += in.load[busiest]
		}
		fits := room > 0 || room > -window && b.left <= smallBacklog && in.backlog[b.tenant] <= smallBacklog
		if fits && (id == "" || cmp.Or(b.failures-best.failures, rank(b)-rank(best), b.created.Compare(best.created)) < 0) {
			id, best = other, b
		}
	}
	if id != "" {
		in.byAge = !in.byAge
	}
	return id
}

// recordTurn notes that a batch ran, and reports whether that begins a pause of large batches.
func (in *intake) recordTurn(batch string, until time.Time) bool {
	switch tenant := in.batches[batch].tenant; {
	case in.backlog[tenant] > smallBacklog:
		in.priority = priority{}
	case in.priority.tenant == "":
		in.priority = priority{tenant, until}
		return true
	}
	return false
}

// yields reports whether large batches are paused for a small tenant's instances.
func (in *intake) yields(now time.Time) bool {
	if now.Before(in.priority.until) {
		for _, tenant := range in.underway {
			if tenant == in.priority.tenant {
				return true
			}
		}
	}
	return false
}

// unfold creates as many instances of batches as the window has room for.
func (r *Reconciler) unfold(ctx context.Context) error {
	in, patience := &r.intake, r.timing.Answer/5
	room := in.room(time.Now().Add(-r.behind - patience))
	yields := in.yields(time.Now())
	for range maxUnfolds {
		if yields {
			room = min(room, 0)
		}
		id := in.next(room)
		if id == "" {
			break
		}
		yields = in.recordTurn(id, time.Now().Add(patience/4)) || yields
		created, err := r.unfoldStep(ctx, id)
		if err != nil {
			return r.pause(ctx, "unfold a batch", err)
		}
		room -= created
	}
	if len(in.batches) > 0 && yields {
		r.deadlines.set(subject{kind: ofIntake}, in.priority.until)
	} else if len(in.batches) > 0 && len(in.arrivals) > 0 {
		r.deadlines.set(subject{kind: ofIntake}, in.arrivals[0].at.Add(patience))
	}
	return nil
}

// unfoldStep runs state.Unfold in a transaction, and returns how many instances it created.
func (r *Reconciler) unfoldStep(ctx context.Context, id string) (created int, err error) {
	in := &r.intake
	var before, after cluster.Batch // zero if it is not there
	revision, err := r.store.Update(ctx, func(tx store.Tx) error {
		before, _ = state.Batches.Get(tx, id)
		_, err := state.Unfold(tx, id, r.sharedPorts)
		after, _ = state.Batches.Get(tx, id)
		return err
	})
	if err != nil {
		if failed, ok := in.batches[id]; ok {
			failed.failures++
			in.batches[id] = failed
		}
		r.deadlines.set(subject{kind: ofIntake}, time.Now())
		return 0, err
	}
	if in.drop(id); after.ID != "" {
		in.observeBatch(after)
	}
	if created = cmp.Or(after.Unfolded, before.Count) - before.Unfolded; created > 0 {
		in.awaited = revision
	}
	return created, nil
}
