package state

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Retention says how many events are kept. Each tenant, each node and the cluster itself own their
// events. Beyond the total, the owners with the most events lose their oldest first.
type Retention struct{ Each, Total store.Tally }

// DefaultRetention is that of a cluster.
func DefaultRetention() Retention {
	return Retention{
		Each:  store.Tally{Rows: 10_000, Bytes: 8 << 20},
		Total: store.Tally{Rows: 100_000, Bytes: 64 << 20},
	}
}

// eventsByOwner is the index of events. The value for a tenant is its id.
var eventsByOwner = store.Index[cluster.Event]{
	Name: ByTenant,
	Keys: func(e cluster.Event) []string {
		switch {
		case e.Tenant != "":
			return []string{e.Tenant}
		case e.Node != "":
			return []string{"node/" + e.Node}
		}
		return []string{"cluster/"}
	},
	Weigh: func(_ cluster.Event, size int64) store.Tally { return store.Tally{Rows: 1, Bytes: size} },
}

// eventsPerTransaction is how many events are removed at a time.
const eventsPerTransaction = 120

// TrimEvents removes the oldest events of the owners that have too many. It tolerates a tenth more
// than is to be kept, so that most calls only read the owners' totals.
func TrimEvents(ctx context.Context, db store.Store, keep Retention) error {
	var ids []string
	view := db.Latest()
	owners, share := keep.excess(view)
	for _, owner := range owners {
		ids = append(ids, oldestBeyond(view, owner, share)...)
	}
	for chunk := range slices.Chunk(ids, eventsPerTransaction) {
		_, err := db.Update(ctx, func(tx store.Tx) (err error) {
			for _, id := range chunk {
				if Events.Has(tx, id) {
					err = errors.Join(err, Events.Delete(tx, id))
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// excess returns the owners that are to be trimmed, and what each of them keeps.
func (keep Retention) excess(r store.Reader) (owners []string, share store.Tally) {
	var total store.Tally
	due := false
	for _, held := range Events.Tallies(r, ByTenant) {
		total = total.Plus(held)
		due = due || exceeds(held, withSlack(keep.Each))
	}
	if !due && !exceeds(total, withSlack(keep.Total)) {
		return nil, share
	}
	var rows, sizes []int64
	for _, held := range Events.Tallies(r, ByTenant) {
		rows = append(rows, min(held.Rows, keep.Each.Rows))
		sizes = append(sizes, min(held.Bytes, keep.Each.Bytes))
	}
	share.Rows = min(keep.Each.Rows, fairShare(rows, keep.Total.Rows))
	share.Bytes = min(keep.Each.Bytes, fairShare(sizes, keep.Total.Bytes))
	for owner, held := range Events.Tallies(r, ByTenant) {
		if exceeds(held, share) {
			owners = append(owners, owner)
		}
	}
	return owners, share
}

func withSlack(t store.Tally) store.Tally {
	return t.Plus(store.Tally{Rows: t.Rows / 10, Bytes: t.Bytes / 10})
}

func exceeds(held, most store.Tally) bool { return held.Rows > most.Rows || held.Bytes > most.Bytes }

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

// oldestBeyond returns the ids of the events that an owner has beyond its share.
func oldestBeyond(r store.Reader, owner string, share store.Tally) (ids []string) {
	held := Events.Tally(r, ByTenant, owner)
	for event := range Events.By(r, ByTenant, owner) {
		if !exceeds(held, share) {
			break
		}
		ids = append(ids, event.ID)
		held = held.Plus(store.Tally{Rows: -1, Bytes: -Events.Size(r, event.ID)})
	}
	return ids
}
