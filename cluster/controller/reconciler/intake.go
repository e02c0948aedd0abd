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
	underway map[string]bool // new instances that no node has acknowledged
	arrivals []arrival       // of those instances, oldest first; it may include finished ones
	awaited  store.Revision  // of the last step, whose instances are not in underway before it is seen
	byAge    bool            // the next turn is the oldest batch's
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

func newIntake() intake { return intake{batches: map[string]folded{}, underway: map[string]bool{}} }

func (in *intake) observeBatch(b cluster.Batch) {
	in.batches[b.ID] = folded{tenant: b.Template.Tenant, left: b.Count - b.Unfolded, created: b.Template.Created}
}

// observeInstance counts a new instance until its node begins to start it, or it has a reason to
// wait.
func (in *intake) observeInstance(i *cluster.Instance, isNew bool) {
	switch waits := i.State == cluster.Pending || i.State == cluster.Scheduled; {
	case !waits || i.Reason != "":
		delete(in.underway, i.ID)
	case isNew && !in.underway[i.ID]:
		in.underway[i.ID] = true
		in.arrivals = append(in.arrivals, arrival{i.ID, time.Now()})
	}
}

// room returns what is free of the window. Instances that arrived up to stale no longer count, so
// that a silent node or CNCI cannot block other tenants.
func (in *intake) room(stale time.Time) int {
	for len(in.arrivals) > 0 && (!in.underway[in.arrivals[0].instance] || !in.arrivals[0].at.After(stale)) {
		delete(in.underway, in.arrivals[0].instance)
		in.arrivals = in.arrivals[1:]
	}
	return window - len(in.underway)
}

// next returns the batch whose turn it is; empty if none may be unfolded now. Turns alternate
// between the tenant with the smallest backlog, who is then served at once, and the oldest batch,
// which then cannot starve.
func (in *intake) next(room int) (id string) {
	backlog := map[string]int{}
	for _, b := range in.batches {
		backlog[b.tenant] += b.left
	}
	rank := func(b folded) int {
		if in.byAge {
			return 0
		}
		return backlog[b.tenant]
	}
	var best folded
	for other, b := range in.batches {
		fits := room > 0 || backlog[b.tenant] <= smallBacklog && room > -window
		if fits && (id == "" || cmp.Or(b.failures-best.failures, rank(b)-rank(best), b.created.Compare(best.created)) < 0) {
			id, best = other, b
		}
	}
	if id != "" {
		in.byAge = !in.byAge
	}
	return id
}

// unfold creates as many instances of batches as the window has room for.
func (r *Reconciler) unfold(ctx context.Context) error {
	in, patience := &r.intake, r.timing.Answer/5
	room := in.room(time.Now().Add(-r.behind - patience))
	if len(in.batches) == 0 || r.revision < in.awaited {
		return nil // the watch begins another round
	}
	for range maxUnfolds {
		id := in.next(room)
		if id == "" {
			break
		}
		var before, after cluster.Batch // zero if it is not there
		revision, err := r.store.Update(ctx, func(tx store.Tx) error {
			before, _ = state.Batches.Get(tx, id)
			_, err := state.Unfold(tx, id, r.sharedPorts)
			after, _ = state.Batches.Get(tx, id)
			return err
		})
		if err != nil {
			failed := in.batches[id]
			failed.failures++
			in.batches[id] = failed
			r.deadlines.set(subject{kind: ofIntake}, time.Now())
			return r.pause(ctx, "unfold a batch", err)
		}
		if before.ID != "" {
			in.awaited = revision
			room -= cmp.Or(after.Unfolded, before.Count) - before.Unfolded
		}
		if delete(in.batches, id); after.ID != "" {
			in.observeBatch(after)
		}
	}
	if len(in.batches) > 0 && len(in.arrivals) > 0 {
		r.deadlines.set(subject{kind: ofIntake}, in.arrivals[0].at.Add(patience))
	}
	return nil
}
