package task

// Purge erases deletions. It ignores those that no longer exist.
type Purge struct {
	Local []string `json:"local,omitempty"` // ids of deletions in the node's trash
	Ceph  []string `json:"ceph,omitempty"`  // ids of deleted volumes in Ceph
}
