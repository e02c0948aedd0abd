package cluster

import "time"

// Deletion records the data of a deleted volume or instance, which is kept until Expires so that
// the deletion can be undone. It counts against no quota.
type Deletion struct {
	ID      string  `json:"id"`
	Tenant  string  `json:"tenant"`
	Subject Subject `json:"subject"`
	Node    string  `json:"node,omitempty"` // that has its local parts
	Parts   []Part  `json:"parts,omitempty"`
	// its data is being erased
	Purging bool      `json:"purging,omitempty"`
	Reason  string    `json:"reason,omitempty"` // why that waits
	Deleted time.Time `json:"deleted"`
	Expires time.Time `json:"expires"`
}
