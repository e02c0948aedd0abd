package state

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// EventRow holds consecutive events of one owner, oldest first. Only [PackEvents] writes more than
// one. That saves etcd keys and index entries, each of which costs more the more there are.
type EventRow struct {
	cluster.Event
	Later []cluster.Event `json:"later,omitempty"`
	// Origin is the ID of the row's original first event, once retention has removed that.
	Origin string `json:"origin,omitempty"`
}

const eventsPerRow = 64

func (r EventRow) key() string { return cmp.Or(r.Origin, r.ID) }

// without returns the row without its oldest n events. n is from 1 to Len - 1.
func (r EventRow) without(n int) EventRow {
	return EventRow{Event: r.Later[n-1], Later: r.Later[n:], Origin: r.key()}
}

// Len is the number of events in the row.
func (r EventRow) Len() int { return 1 + len(r.Later) }

// All yields the row's events, oldest first.
func (r EventRow) All(yield func(cluster.Event) bool) {
	if yield(r.Event) {
		slices.Values(r.Later)(yield)
	}
}

func (r EventRow) lastID() string {
	if len(r.Later) == 0 {
		return r.ID
	}
	return r.Later[len(r.Later)-1].ID
}

// EventsIn yields the events of rows that are in ascending order.
func EventsIn(rows iter.Seq[EventRow]) iter.Seq[cluster.Event] {
	return func(yield func(cluster.Event) bool) {
		for row := range rows {
			for event := range row.All {
				if !yield(event) {
					return
				}
			}
		}
	}
}

// AllEvents yields all events, oldest first.
func AllEvents(r store.Reader) iter.Seq[cluster.Event] { return EventsIn(Events.All(r)) }

// EventsBefore yields the events before an ID, newest first, from rows that were read backward from
// that ID. An empty ID is after all events.
func EventsBefore(id string, rows iter.Seq[EventRow]) iter.Seq[cluster.Event] {
	return func(yield func(cluster.Event) bool) {
		offer := func(e cluster.Event) bool { return id != "" && e.ID >= id || yield(e) }
		for row := range rows {
			for _, event := range slices.Backward(row.Later) {
				if !offer(event) {
					return
				}
			}
			if !offer(row.Event) {
				return
			}
		}
	}
}

// PackEvents runs fn with a transaction in which consecutive events of one owner share a row. Use
// it for transactions that change many instances. fn does not see the events that it has put.
func PackEvents(tx store.Tx, fn func(store.Tx) error) error {
	if _, packs := tx.(*packingTx); packs {
		return fn(tx)
	}
	p := &packingTx{Tx: tx}
	if err := fn(p); err != nil {
		return err
	}
	return p.flush()
}

// packingTx buffers the row to which PutEvent appends.
type packingTx struct {
	store.Tx
	open []cluster.Event
}

// Operations includes the buffered row.
func (p *packingTx) Operations() int { return p.Tx.Operations() + min(len(p.open), 1) }

func (p *packingTx) put(event cluster.Event) error {
	if n := len(p.open); 0 < n && n < eventsPerRow && ownerOfEvent(p.open[0]) == ownerOfEvent(event) {
		event.ID = adjacentID(p.open[n-1].ID)
	} else {
		if err := p.flush(); err != nil {
			return err
		}
		event.ID = nextEventID(p.Tx, event.ID)
	}
	p.open = append(p.open, event)
	return nil
}

// adjacentID adds one to the random part of a UUID. The IDs of a row are consecutive, so that no
// event of a concurrent transaction sorts between them, which [EventsBefore] relies on.
func adjacentID(id string) string {
	next := uuid.MustParse(id)
	binary.BigEndian.PutUint64(next[8:], binary.BigEndian.Uint64(next[8:])+1)
	return next.String()
}

func (p *packingTx) flush() error {
	if len(p.open) == 0 {
		return nil
	}
	row := EventRow{Event: p.open[0], Later: p.open[1:]}
	p.open = p.open[:0] // Put copies the row
	return Events.Put(p.Tx, row)
}
