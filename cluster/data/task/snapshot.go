package task

import "github.com/ciaocloud/ciao/cluster"

// Capture names the data that is copied at one instant. The node itself finds the instances that
// have any of it, pauses them, and runs their hooks.
type Capture struct {
	// id of the instance whose own data is included; empty for volumes alone
	Instance string `json:"instance,omitempty"`
	// volumes that exist, with all fields but ID and Bytes
	Volumes []cluster.Part `json:"volumes,omitempty"`
	// the current options of the instances that have the data, by id; one that is missing has none
	Options map[string]cluster.SnapshotOptions `json:"options,omitempty"`
}

// Snapshot keeps a capture on the node, or in Ceph. If the snapshot exists, the result is its own.
type Snapshot struct {
	ID      string  `json:"id"`
	Capture Capture `json:"capture"`
}

// DeleteSnapshot erases a snapshot. It succeeds if there is none.
type DeleteSnapshot struct {
	ID    string         `json:"id"`
	Parts []cluster.Part `json:"parts,omitempty"`
}
