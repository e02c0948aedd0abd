package task

import "github.com/ciaocloud/ciao/cluster"

// Capture names the data to copy at one instant. The node finds the instances that use any of it,
// runs their hooks, and pauses them.
type Capture struct {
	// id of the instance whose own data is included; empty for volumes alone
	Instance string `json:"instance,omitempty"`
	// volumes that exist, with all fields but ID and Bytes
	Volumes []cluster.Part `json:"volumes,omitempty"`
	// the current options of the instances that use the data, by id; a missing entry means the
	// defaults
	Options map[string]cluster.SnapshotOptions `json:"options,omitempty"`
}

// Snapshot stores a capture on the node, or in Ceph. If the snapshot already exists, the task
// returns its result.
type Snapshot struct {
	ID      string  `json:"id"`
	Capture Capture `json:"capture"`
}

// DeleteSnapshot erases a snapshot. It succeeds if there is none.
type DeleteSnapshot struct {
	ID    string         `json:"id"`
	Parts []cluster.Part `json:"parts,omitempty"`
}
