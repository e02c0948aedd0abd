package driver

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// OwnData is a disk or directory that belongs to an instance, and is not a volume.
type OwnData struct {
	Role   cluster.PartRole
	Target string // of a directory, in the instance
	Place  storage.Place
	Base   storage.File // the backing file, if the disk is an overlay
}

// Owner is a driver whose instances have own data: root disks, UEFI variables or VOLUME
// directories.
type Owner interface {
	// OwnData lists an instance's own data, except directories that a volume covers. An absent
	// instance has none. Read disks only through a DiskCopier, because they may have backing files.
	OwnData(ctx context.Context, id string) ([]OwnData, error)

	// Adopt replaces the instance's own data that has the same role and target. The instance must
	// exist and not be running. A disk is a qcow2 file without a backing file. Adopt may move the
	// source; after a crash it is called again if the source is still there.
	Adopt(ctx context.Context, id string, data OwnData) error
}

// Pauser is a driver that can freeze its running instances. Both methods do nothing if the instance
// is not running, or is already in the requested state. An instance may resume by itself after the
// deadline of Pause's context, or when this process exits. The next Resume then returns
// cluster.ErrConflict.
type Pauser interface {
	Pause(ctx context.Context, id string) error
	Resume(ctx context.Context, id string) error
}

// DiskCopy copies one disk of a VM to a new qcow2 file without a backing file.
type DiskCopy struct {
	Role   cluster.PartRole
	Volume string // id, for cluster.PartVolume
	// from OwnData, or the volume's file; the instance need not have that volume yet
	From storage.File
	To   string
}

// DiskCopies are disks to copy at the same instant.
type DiskCopies struct {
	Disks      []DiskCopy
	MaxPause   time.Duration // zero is the default
	GuestAgent bool
	// Paused, if not nil, is called while the guest is paused and its writes are flushed.
	Paused func(context.Context) error
	// Pausing, if not nil, is called before each pause. The function that it returns is called
	// after the pause.
	Pausing func() (end func())
	Report  func(cluster.CopyProgress)
}

// DiskCopier is a driver that copies the disks of an instance, running or not.
type DiskCopier interface {
	CopyDisks(ctx context.Context, id string, copies DiskCopies) (pause time.Duration, err error)
}

// Relinquisher is a driver whose instances' own data can be kept after they are deleted.
type Relinquisher interface {
	// Relinquish lists the data of an instance that is about to be deleted, without empty
	// directories and unwritten disks. The instance may still write to it until Delete. The caller
	// renames the files, and after a crash calls Relinquish again for the rest.
	Relinquish(ctx context.Context, id, tenant string) ([]storage.Remains, error)

	// Annex returns a root-only directory on the same file system as those files. It exists until
	// the node is removed.
	Annex(ctx context.Context) (string, error)
}
