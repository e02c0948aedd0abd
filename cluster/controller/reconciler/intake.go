package reconciler

import (
	"cmp"
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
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
	arrivals []arrival         // of those instances, oldest first; it may include finished ones
	awaited  store.Revision    // of the last step, whose instances are not in underway before it is seen
	byAge    bool              // the next turn is the oldest batch's
	advance  *advance          // that waits for the scheduler; nil if none does
	favour   favour
}

// favour lets the queues run empty for a small tenant, whose instance and CNCI pass through them
// several times. Only a turn of a large batch allows the next one, so those cannot starve.
type favour struct {
	tenant string // empty: none since that turn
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
	return intake{batches: map[string]folded{}, backlog: map[string]int{}, underway: map[string]string{}}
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
		delete(in.underway, i.ID)
	case isNew && in.underway[i.ID] == "":
		in.underway[i.ID] = i.Tenant
		in.arrivals = append(in.arrivals, arrival{i.ID, time.Now()})
	}
}

// room returns what is free of the window. Instances that arrived up to stale no longer count, so
// that a silent node or CNCI cannot block other tenants.
func (in *intake) room(stale time.Time) int {
	for len(in.arrivals) > 0 && (in.underway[in.arrivals[0].instance] == "" || !in.arrivals[0].at.After(stale)) {
		delete(in.underway, in.arrivals[0].instance)
		in.arrivals = in.arrivals[1:]
	}
	return window - len(in.underway)
}

// next returns the batch whose turn it is; empty if none may be unfolded now. Turns alternate
// between the tenant with the smallest backlog, who is then served at once, and the oldest batch,
// which then cannot starve.
func (in *intake) next(room int) (id string) {
	rank := func(b folded) int {
		if in.byAge {
			return 0
		}
		return in.backlog[b.tenant]
	}
	var best folded
	for other, b := range in.batches {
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

// took notes whose turn it was, and reports whether large batches have to wait because of it.
func (in *intake) took(batch string, until time.Time) bool {
	switch tenant := in.batches[batch].tenant; {
	case in.backlog[tenant] > smallBacklog:
		in.favour = favour{}
	case in.favour.tenant == "":
		in.favour = favour{tenant, until}
		return true
	}
	return false
}

// favours reports whether large batches have to wait for a small tenant's instances.
func (in *intake) favours(now time.Time) bool {
	if now.Before(in.favour.until) {
		for _, tenant := range in.underway {
			if tenant == in.favour.tenant {
				return true
			}
		}
	}
	return false
}

// unfold creates as many instances of batches as the window has room for.
func (r *Reconciler) unfold(ctx context.Context) error {
	in, patience := &r.intake, r.timing.Answer/5
	stale := time.Now().Add(-r.behind - patience)
	room := in.room(stale)
	if a := in.advance; a != nil && (len(a.unanswered) == 0 || !a.asked.After(stale)) {
		in.advance = nil
		for done := false; !done; {
			created, err := r.unfoldStep(ctx, a.batch, a.end, a.place)
			if err != nil {
				return r.pause(ctx, "unfold a batch", err)
			}
			room, done = room-created, created == 0
		}
	}
	favours := in.favours(time.Now())
	for range maxUnfolds {
		if in.advance != nil || favours {
			room = min(room, 0)
		}
		id := in.next(room)
		if id == "" {
			break
		}
		favours = in.took(id, time.Now().Add(patience/4)) || favours
		if in.advance == nil && r.placeInAdvance(ctx, id) {
			continue
		}
		created, err := r.unfoldStep(ctx, id, cluster.MaxBatch, nil)
		if err != nil {
			return r.pause(ctx, "unfold a batch", err)
		}
		room -= created
	}
	if in.advance != nil {
		r.deadlines.set(subject{kind: ofIntake}, in.advance.asked.Add(patience))
	} else if len(in.batches) > 0 && favours {
		r.deadlines.set(subject{kind: ofIntake}, in.favour.until)
	} else if len(in.batches) > 0 && len(in.arrivals) > 0 {
		r.deadlines.set(subject{kind: ofIntake}, in.arrivals[0].at.Add(patience))
	}
	return nil
}

// unfoldStep runs state.UnfoldPlaced in a transaction, and returns how many instances it created.
func (r *Reconciler) unfoldStep(ctx context.Context, id string, end int, place func(*cluster.Instance) cluster.Event) (created int, err error) {
	in := &r.intake
	var before, after cluster.Batch // zero if it is not there
	revision, err := r.store.Update(ctx, func(tx store.Tx) error {
		before, _ = state.Batches.Get(tx, id)
		_, err := state.UnfoldPlaced(tx, id, r.sharedPorts, end, place)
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
