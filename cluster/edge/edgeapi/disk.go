package edgeapi

import "github.com/ciaocloud/ciao/cluster"

// CauseDisk is the cause of a guest that its host keeps stopped because of its disk use.
const CauseDisk cluster.Cause = "disk"

// DiskFullFile exists in a member's directory while it has no disk space for new guests, and holds
// the reason. The launcher writes it.
const DiskFullFile = "disk-full"
