package state

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Retention says how many events are kept. Each tenant, each node and the cluster itself own their
// events. Beyond the total, the owners with the most events lose their oldest first.
type Retention struct{ Each, Total store.Tally }

// DefaultRetention returns the limits on a cluster's events.
func DefaultRetention() Retention {
	return Retention{
		Each:  store.Tally{Rows: 10_000, Bytes: 8 << 20},
		Total: store.Tally{Rows: 100_000, Bytes: 64 << 20},
	}
}

// eventsByOwner finds the rows of an owner, and counts its events.
var eventsByOwner = store.Index[EventRow]{
	Name:  ByTenant,
	Keys:  func(row EventRow) []string { return []string{ownerOfEvent(row.Event)} },
	Weigh: func(row EventRow, size int64) store.Tally { return store.Tally{Rows: int64(row.Len()), Bytes: size} },
}

// ownerOfEvent is an event's value in the index ByTenant. That of a tenant is its ID.
func ownerOfEvent(e cluster.Event) string {
	switch {
	case e.Tenant != "":
		return e.Tenant
	case e.Node != "":
		return "node/" + e.Node
	}
	return "cluster/"
}

// eventRowsPerTransaction is how many rows are removed at a time.
const eventRowsPerTransaction = 120

// TrimEvents removes the oldest events of the owners that have too many. It tolerates a tenth more
// than is to be kept, so that most calls only read the owners' totals.
func TrimEvents(ctx context.Context, db store.Store, keep Retention) error {
	var cuts []eventCut
	view := db.Latest()
	owners, share := keep.excess(view)
	for _, owner := range owners {
		cuts = append(cuts, oldestBeyond(view, owner, share)...)
	}
	for len(cuts) > 0 {
		n := eventCutsThatFit(cuts)
		_, err := db.Update(ctx, func(tx store.Tx) (err error) {
			for _, cut := range cuts[:n] {
				err = errors.Join(err, cut.apply(tx))
			}
			return err
		})
		if err != nil {
			return err
		}
		cuts = cuts[n:]
	}
	return nil
}

// eventCut removes the oldest events of a row.
type eventCut struct {
	key  string
	kept store.Tally // zero removes the row
}

func (c eventCut) apply(tx store.Tx) error {
	row, err := Events.Get(tx, c.key)
	switch excess := row.Len() - int(c.kept.Rows); {
	case err != nil || excess <= 0:
		return nil // somebody else has removed them
	case c.kept.Rows == 0:
		return Events.Delete(tx, c.key)
	default:
		return Events.Put(tx, row.without(excess))
	}
}

// eventCutsThatFit is how many of the cuts go into one transaction.
func eventCutsThatFit(cuts []eventCut) int {
	var written int64
	for n, cut := range cuts {
		if n == eventRowsPerTransaction || written > store.MaxTransactionBytes/4 {
			return n
		}
		written += cut.kept.Bytes
	}
	return len(cuts)
}

// excess returns the owners that are to be trimmed, and what each of them keeps.
func (keep Retention) excess(r store.Reader) (owners []string, share store.Tally) {
	var total store.Tally
	due := false
	for _, used := range Events.Tallies(r, ByTenant) {
		total = total.Plus(used)
		due = due || exceeds(used, withSlack(keep.Each))
	}
	if !due && !exceeds(total, withSlack(keep.Total)) {
		return nil, share
	}
	var rows, sizes []int64
	for _, used := range Events.Tallies(r, ByTenant) {
		rows = append(rows, min(used.Rows, keep.Each.Rows))
		sizes = append(sizes, min(used.Bytes, keep.Each.Bytes))
	}
	share.Rows = min(keep.Each.Rows, fairShare(rows, keep.Total.Rows))
	share.Bytes = min(keep.Each.Bytes, fairShare(sizes, keep.Total.Bytes))
	for owner, used := range Events.Tallies(r, ByTenant) {
		if exceeds(used, share) {
			owners = append(owners, owner)
		}
	}
	return owners, share
}

func withSlack(t store.Tally) store.Tally {
	return t.Plus(store.Tally{Rows: t.Rows / 10, Bytes: t.Bytes / 10})
}

func exceeds(used, most store.Tally) bool { return used.Rows > most.Rows || used.Bytes > most.Bytes }

// fairShare is the highest cap on the amounts at which their sum is within the total (max-min
// fairness). It sorts the amounts.
func fairShare(amounts []int64, total int64) int64 {
	slices.Sort(amounts)
	for i, amount := range amounts {
		if even := total / int64(len(amounts)-i); amount > even {
			return even
		}
		total -= amount
	}
	return math.MaxInt64
}

// oldestBeyond returns the cuts that reduce an owner's events to its share. It takes the events of
// a row to be of equal size.
func oldestBeyond(r store.Reader, owner string, share store.Tally) (cuts []eventCut) {
	used := Events.Tally(r, ByTenant, owner)
	for row := range Events.By(r, ByTenant, owner) {
		if !exceeds(used, share) {
			break
		}
		kept := eventsByOwner.Weigh(row, Events.Size(r, row.key()))
		for kept.Rows > 0 && exceeds(used, share) {
			oldest := store.Tally{Rows: -1, Bytes: -kept.Bytes / kept.Rows}
			used, kept = used.Plus(oldest), kept.Plus(oldest)
		}
		cuts = append(cuts, eventCut{row.key(), kept})
	}
	return cuts
}
