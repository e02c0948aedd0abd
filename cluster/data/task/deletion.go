package task

// Purge erases deletions. It succeeds for those that are gone already.
type Purge struct {
	Local []string `json:"local,omitempty"` // ids of deletions in the node's trash
	Ceph  []string `json:"ceph,omitempty"`  // ids of deleted volumes in Ceph
}
