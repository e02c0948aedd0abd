package cluster

// Causes that concern disk space.
const (
	// CauseOutgrown means that a node has stopped an instance whose data had outgrown its declared
	// size and was filling the disk. Its service does not start it again.
	CauseOutgrown Cause = "outgrown"
	// CauseNoStaging means that a node has too little room, or soon will, for a backup's copy.
	CauseNoStaging Cause = "no-staging"
)

// Space is a node's last measurement of its tenants' data.
type Space struct {
	Volumes map[string]DataUse `json:"volumes,omitempty"` // by id
	// Instances has the data outside volumes, by id: VOLUME directories, layers, logs and disks.
	Instances map[string]DataUse `json:"instances,omitempty"`
	// StagingMiB is the room for a backup's staging copy. It is nil if room is no concern.
	StagingMiB *int64 `json:"staging_mib,omitempty"`
}

// DataUse is the disk space of a volume, or of an instance's own data.
type DataUse struct {
	UsedMiB   int64 `json:"used"`              // rounded up; zero until it is measured
	CopiedMiB int64 `json:"copied,omitempty"`  // the part of it that a backup copies
	SizeMiB   int64 `json:"size,omitempty"`    // as declared; zero if the node does not know
	Filling   bool  `json:"filling,omitempty"` // a disk that holds it is filling up
}
