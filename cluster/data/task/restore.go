package task

import "github.com/ciaocloud/ciao/cluster"

// Restore stages all parts, and only then replaces or creates their volumes. An instance's own data
// waits on the node until that instance next starts. Repeating a finished restore changes nothing.
type Restore struct {
	ID         string                `json:"id"`
	Source     cluster.RestoreSource `json:"source"`
	Repository *Repository           `json:"repository,omitempty"` // of a backup
	Instance   string                `json:"instance,omitempty"`
	Parts      []cluster.Part        `json:"parts"` // as in cluster.Restore
}
