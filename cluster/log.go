package cluster

import "time"

// KeptLogPeriod is how long the end of a log can be read after its instance has left the node.
const KeptLogPeriod = 24 * time.Hour

// Log identifies what one instance has printed on one node. Only that node has the text.
type Log struct {
	Instance string     `json:"instance"` // id
	Node     string     `json:"node"`
	Tenant   string     `json:"tenant"`
	Name     string     `json:"name"` // of the instance
	Owners   OwnerNames `json:"owners"`
	// when the instance was deleted or left the node; zero while it is there
	Ended time.Time `json:"ended,omitzero"`
}

// ID stays the same when the log ends, so that a reader can continue where it was.
func (l Log) ID() string { return l.Instance + "." + l.Node }
