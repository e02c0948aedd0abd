package edgeapi

import "github.com/ciaocloud/ciao/cluster"

// CauseDisk is the cause of a guest that its host keeps stopped because of its disk use.
const CauseDisk cluster.Cause = "disk"

// DiskFullFile exists in a member's directory while it has no disk space for new guests, and holds
// the reason. The launcher writes it.
const DiskFullFile = "disk-full"

// DiskUseFile in a member's directory holds a Disk as JSON. The launcher writes it after each
// measurement.
const DiskUseFile = "disk-use"

// Disk is a member's offer of disk space, and its use. Members do not exchange it.
type Disk struct {
	OfferMiB     int64 `json:"offer_mib"`
	ContainerMiB int64 `json:"container_mib"` // the limit of one container
	UsedMiB      int64 `json:"used_mib"`
	Full         bool  `json:"full"` // new containers are refused
}
