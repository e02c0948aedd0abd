package state

import "github.com/ciaocloud/ciao/cluster/controller/store"

// Keys of the table Offices.
const (
	Leader    = "controller" // the controller that leads
	Candidate = "candidate"  // only earlier releases write this row; the next leader removes it
)

// Office is a part that one controller at a time plays.
type Office struct {
	Key    string `json:"key"`
	Holder string `json:"holder"` // for people; empty after the leader has resigned
	// Ticket is new with every write of the row.
	Ticket string `json:"ticket"`
	// Term counts the leaders.
	Term uint64 `json:"term,omitempty"`
	// Lease is renewed by the holder while it leads. It is zero in rows of earlier releases.
	Lease store.Lease `json:"lease,omitempty"`
}

// Offices has rows only where controllers can share the store.
var Offices = table("offices", func(o Office) string { return o.Key })
