package state

import (
	"encoding/binary"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// eventsByTopic finds events by the id of their instance or node, and by the minimum severities
// Warning and Error.
var eventsByTopic = store.Index[cluster.Event]{
	Name: ByTopic,
	Keys: func(e cluster.Event) []string {
		keys := append(known(e.Instance), known(e.Node)...)
		for _, least := range []cluster.Severity{cluster.Warning, cluster.Error} {
			if AtLeast(e.Severity, least) {
				keys = append(keys, string(least))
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
	if event.ID == "" {
		event.ID = uuid.Must(uuid.NewV7()).String()
	}
	if last, ok := Events.Last(tx); ok && event.ID <= last.ID {
		event.ID = following(last.ID)
	}
	event.Time, event.Message = time.Now().UTC(), Clip(event.Message)
	return Events.Put(tx, event)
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
	return cluster.Event{Severity: severity, Tenant: i.Tenant, Node: i.Node, Instance: i.ID, Reason: reason, Message: message}
}

// DropEvents removes the oldest events down to keep, as many as one transaction holds, and returns
// how many.
func DropEvents(tx store.Tx, keep int) (count int, err error) {
	var oldest []string
	excess := min(Events.Len(tx)-keep, eventsPerTransaction)
	for event := range Events.All(tx) {
		if len(oldest) >= excess {
			break
		}
		oldest = append(oldest, event.ID)
	}
	for _, id := range oldest {
		if err := Events.Delete(tx, id); err != nil {
			return 0, err
		}
	}
	return len(oldest), nil
}

// maxText is the most bytes that are stored of a text from another machine.
const maxText = 1024

// Clip shortens a text from another machine before it is stored.
func Clip(text string) string {
	text = strings.ToValidUTF8(text, "�")
	if len(text) <= maxText {
		return text
	}
	end := maxText
	for !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + "…"
}
