package state

import (
	"encoding/binary"
	"iter"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/clip"
)

// eventsByTopic finds rows by the ID of a node, and by the minimum severities Warning and Error.
// Instances are not indexed: that would be the largest cost of an event.
var eventsByTopic = store.Index[EventRow]{
	Name: ByTopic,
	Keys: func(row EventRow) (keys []string) {
		for e := range row.All {
			keys = append(keys, known(e.Node)...)
			for _, least := range []cluster.Severity{cluster.Warning, cluster.Error} {
				if AtLeast(e.Severity, least) {
					keys = append(keys, string(least))
				}
			}
		}
		return keys
	},
}

// AtLeast reports whether a severity is least or worse. An empty least is Info.
func AtLeast(s, least cluster.Severity) bool {
	return least == "" || least == cluster.Info || s == least || s == cluster.Error
}

// PutEvent stores an event of this moment after all others; one without a reason is none. Events
// are listed and dropped in order of their ids, which begin with the time, and a clock may be set
// back or differ between controllers.
func PutEvent(tx store.Tx, event cluster.Event) error {
	if event.Reason == "" {
		return nil
	}
	event.Time, event.Message = time.Now().UTC(), Clip(event.Message)
	if p, ok := tx.(*packingTx); ok {
		return p.put(event)
	}
	event.ID = nextEventID(tx, event.ID)
	return Events.Put(tx, EventRow{Event: event})
}

// nextEventID returns an ID after those of all stored events: wanted, if that is one.
func nextEventID(tx store.Tx, wanted string) string {
	last, _ := Events.Last(tx)
	if wanted > last.lastID() {
		return wanted
	}
	return IDAfter(last.lastID())
}

// IDAfter returns a new UUID of version 7 that sorts after last, even if the clock was set back.
func IDAfter(last string) string {
	if id := uuid.Must(uuid.NewV7()).String(); id > last {
		return id
	}
	return following(last)
}

// following is an id of version 7 (RFC 9562) right after another one. Its first 60 bits count
// 1/4096 of a millisecond.
func following(id string) string {
	last, err := uuid.Parse(id)
	next := uuid.New()
	if err != nil {
		return next.String() // it is none of ours
	}
	const low = 1<<12 - 1
	first := binary.BigEndian.Uint64(last[:8])
	count := (first>>16<<12 | first&low) + 1
	binary.BigEndian.PutUint64(next[:8], count>>12<<16|7<<12|count&low)
	return next.String()
}

// InstanceEvent makes an event about an instance.
func InstanceEvent(i cluster.Instance, severity cluster.Severity, reason, message string) cluster.Event {
	return cluster.Event{Severity: severity, Tenant: i.Tenant, Node: i.Node, Instance: i.ID, Service: i.Service, Reason: reason, Message: message}
}

// DropEvents removes as many of the rows as one transaction allows, and returns the number of their
// events.
func DropEvents(tx store.Tx, rows iter.Seq[EventRow]) (count int, err error) {
	for row := range rows {
		if tx.Operations() >= eventRowsPerTransaction {
			break
		}
		if err := Events.Delete(tx, row.key()); err != nil {
			return 0, err
		}
		count += row.Len()
	}
	return count, nil
}

// maxText is the most bytes that are stored of a text from another machine.
const maxText = 1024

// Clip shortens a text from another machine before it is stored.
func Clip(text string) string { return clip.Bytes(strings.ToValidUTF8(text, "�"), maxText, "…") }
