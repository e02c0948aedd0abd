package task

import "github.com/ciaocloud/ciao/cluster"

// Restore stages all parts, and only then replaces or creates their volumes. An instance's own data
// waits on the node if the instance does not exist there yet. After an error that is not
// [Interrupted], no target has changed. Repeating a finished restore changes nothing.
type Restore struct {
	ID         string                `json:"id"`
	Source     cluster.RestoreSource `json:"source"`
	Repository *Repository           `json:"repository,omitempty"` // of a backup
	Instance   string                `json:"instance,omitempty"`
	Parts      []cluster.Part        `json:"parts"` // as in cluster.Restore
}

// Collect erases leftovers of restores, and then returns the node's Stock.
type Collect struct {
	Restores  []string `json:"restores,omitempty"`  // that nobody will repeat
	Instances []string `json:"instances,omitempty"` // that will never start on the node
	Staged    []string `json:"staged,omitempty"`    // volumes and instances that are no longer backed up
}

// Stock lists, by id, what tasks have left on a node.
type Stock struct {
	Snapshots []string `json:"snapshots,omitempty"`
	Restores  []string `json:"restores,omitempty"`  // with staged parts
	Instances []string `json:"instances,omitempty"` // with own data that waits for them
	Staged    []string `json:"staged,omitempty"`    // volumes and instances with a copy for their next backup
}
