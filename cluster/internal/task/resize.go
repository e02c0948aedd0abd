package task

import "github.com/ciaocloud/ciao/cluster"

// Resize resizes an instance, unless the result has a Refusal. After an error the outcome is
// unknown. It fails with cluster.ErrNotFound if the node does not have that generation yet.
type Resize struct {
	Instance   string       `json:"instance"`
	Generation uint64       `json:"generation"`
	From       cluster.Size `json:"from"`
	To         cluster.Size `json:"to"`
}

// Grow enlarges the disk of a volume, even while a VM uses it. If the volume does not exist, the
// error is cluster.ErrNotFound.
type Grow struct {
	Volume  string          `json:"volume"`
	Storage cluster.Storage `json:"storage,omitempty"`
	SizeMiB int64           `json:"size_mib"`
}
