package cluster

import "time"

// PartRole says what a part of a copy was to its instance.
type PartRole string

// Roles of parts. All but PartVolume are an instance's own data.
const (
	PartVolume      PartRole = "volume"
	PartRootDisk    PartRole = "root_disk"
	PartVariables   PartRole = "uefi_variables"
	PartImageVolume PartRole = "image_volume" // a VOLUME directory of a container's image
)

// Part is one disk or directory of a snapshot, a backup or a deletion.
type Part struct {
	// ID identifies the data where the copy is kept. Only nodes interpret it.
	ID      string        `json:"id,omitempty"`
	Role    PartRole      `json:"role"`
	Volume  string        `json:"volume,omitempty"` // PartVolume: its id
	Name    string        `json:"name,omitempty"`   // PartVolume: its name, if it has one
	Target  string        `json:"target,omitempty"` // the path of a directory in its instance
	Content VolumeContent `json:"content"`
	Storage Storage       `json:"storage,omitempty"` // of the original; empty is StorageLocal
	SizeMiB int64         `json:"size_mib"`          // what it counts against a quota
	// the virtual size of a disk, or the sum of a directory's file sizes; zero if not measured
	Bytes int64 `json:"bytes,omitempty"`
	// In a backup, Bytes counts a file once for each of its hard links, as restic does. UniqueBytes
	// counts it once; zero if not measured.
	UniqueBytes int64 `json:"unique_bytes,omitempty"`
}

// DataBytes returns the size of the part's data: UniqueBytes if that was measured, otherwise Bytes.
func (p Part) DataBytes() int64 {
	if p.Content == ContentFiles && p.UniqueBytes > 0 {
		return min(p.UniqueBytes, p.Bytes)
	}
	return p.Bytes
}

// Subject is the instance or volume that a snapshot, a backup or a deletion was made from. It holds
// the rows as they were then, so that they can be recreated.
type Subject struct {
	Instance *Instance `json:"instance,omitempty"` // nil if the subject is one volume
	Volumes  []Volume  `json:"volumes,omitempty"`
}

// Identify returns the subject's noun ("instance" or "volume"), id and name.
func (s Subject) Identify() (noun, id, name string) {
	switch {
	case s.Instance != nil:
		return "instance", s.Instance.ID, s.Instance.Name
	case len(s.Volumes) > 0:
		return "volume", s.Volumes[0].ID, s.Volumes[0].Name
	}
	return "", "", ""
}

// CopyState is the state of a snapshot, a backup or a restore.
type CopyState string

// States of copies.
const (
	CopyPending  CopyState = "pending" // it waits for its turn, or for its node
	CopyRunning  CopyState = "running"
	CopyReady    CopyState = "ready"
	CopyFailed   CopyState = "failed" // the reason says why
	CopyDeleting CopyState = "deleting"
	CopyDeleted  CopyState = "deleted" // a backup that can be undeleted
	CopyLost     CopyState = "lost"    // with its node
)

// CopyProgress says how far a long task has come.
type CopyProgress struct {
	Step  string `json:"step,omitempty" doc:"what is being done, for people"`
	Done  int64  `json:"done,omitempty" doc:"bytes"`
	Total int64  `json:"total,omitempty" doc:"bytes; 0 if unknown"`
}

// Snapshot is a point-in-time copy of a subject's data, in the same storage as the original. It
// outlives its subject.
type Snapshot struct {
	ID       string       `json:"id"`
	Name     string       `json:"name"` // unique among the tenant's snapshots
	Tenant   string       `json:"tenant"`
	State    CopyState    `json:"state"`
	Reason   string       `json:"reason,omitempty"`
	Progress CopyProgress `json:"progress,omitzero"`
	Subject  Subject      `json:"subject"`
	Node     string       `json:"node,omitempty"` // that has its local parts
	Parts    []Part       `json:"parts,omitempty"`
	SizeMiB  int64        `json:"size_mib,omitempty"` // what it counts against disk_mib
	Warnings []string     `json:"warnings,omitempty"`
	Pause    Duration     `json:"pause,omitempty"`    // how long its instances were paused
	Arriving string       `json:"arriving,omitempty"` // see Instance.Arriving
	// for a before-rollback snapshot: the id of the restore that waits for it
	Restore string    `json:"restore,omitempty"`
	Created time.Time `json:"created"`
	Taken   time.Time `json:"taken,omitzero"` // the point in time that it captures
}
