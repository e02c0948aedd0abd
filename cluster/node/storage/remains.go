package storage

import "github.com/ciaocloud/ciao/cluster"

// Remains are one disk or directory of an instance that is being deleted.
type Remains struct {
	Role   cluster.PartRole
	Target string // of a directory, in the instance
	// Files are renamed in this order. The last one is the data itself, so the others are not
	// forgotten after a crash.
	Files []RemainingFile
}

// RemainingFile is a file or directory on the node, with its role in a Remains.
type RemainingFile struct {
	Path string
	Kind RemainingKind
}

// RemainingKind says how a RemainingFile is read. It is also its name in the trash.
type RemainingKind string

// Kinds of remaining files. The first two are the layout of a local volume.
const (
	RemainingDirectory RemainingKind = "files"
	RemainingDisk      RemainingKind = "disk.qcow2" // without a backing file
	RemainingRaw       RemainingKind = "disk.raw"
	RemainingOverlay   RemainingKind = "overlay.qcow2" // its base is one of the next two
	RemainingQcow2Base RemainingKind = "base.qcow2"
	RemainingRawBase   RemainingKind = "base.raw"
)
