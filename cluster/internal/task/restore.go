package task

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Restore stages all parts, and only then replaces or creates their volumes. An instance's own data
// waits on the node if the instance does not exist there yet. After an error that is not
// [Interrupted], no target has changed. Repeating a finished restore changes nothing.
type Restore struct {
	ID         string                `json:"id"`
	Source     cluster.RestoreSource `json:"source"`
	Repository *Repository           `json:"repository,omitempty"` // of a backup
	Instance   string                `json:"instance,omitempty"`
	Parts      []cluster.Part        `json:"parts"` // as in cluster.Restore
	// deletions that must not be evicted to make room for the restore
	Spare []string `json:"spare,omitempty"`
	// copy the source, which is a deletion, and leave it in the trash
	KeepDeletion bool `json:"keep_deletion,omitempty"`
}

// SetAside precedes a restore of targets that are new or were lost. It moves the node's copies of
// their volumes to the trash, unless they are the result of that restore.
type SetAside struct {
	Restore   string            `json:"restore"`
	Deletions map[string]string `json:"deletions,omitempty"` // their ids, by volume
	Keep      time.Duration     `json:"keep"`
	// The task is refused, and changes nothing, while the node has any of these instances.
	Instances []string `json:"instances,omitempty"`
}

// Collect erases leftovers of restores, and then returns the node's Stock.
type Collect struct {
	Restores  []string `json:"restores,omitempty"`  // that will not be retried
	Instances []string `json:"instances,omitempty"` // that will never start on the node
	Staged    []string `json:"staged,omitempty"`    // volumes and instances that are no longer backed up
}

// Stock lists, by id, the data that tasks have left on a node.
type Stock struct {
	Snapshots []string `json:"snapshots,omitempty"`
	Restores  []string `json:"restores,omitempty"`  // with staged parts
	Instances []string `json:"instances,omitempty"` // with restored data to adopt
	Staged    []string `json:"staged,omitempty"`    // volumes and instances with a copy for their next backup
}
