package driver

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/storage"
)

// OwnData is a disk or directory that belongs to an instance, and is not a volume.
type OwnData struct {
	Role   cluster.PartRole
	Target string // of a directory, in the instance
	Place  storage.Place
}

// Owner is a driver whose instances have data of their own.
type Owner interface {
	// OwnData lists it, without directories that a volume covers. An absent instance has none. Read
	// disks only through a DiskCopier, because they may have backing files.
	OwnData(ctx context.Context, id string) ([]OwnData, error)

	// Adopt makes data the instance's own, in place of what has that role and target. The instance
	// exists and does not run. A disk is a qcow2 file without a backing file. Adopt may move the
	// data away from its place; after a crash it is called again if it has not.
	Adopt(ctx context.Context, id string, data OwnData) error
}

// Pauser is a driver that can freeze its running instances. Both calls do nothing to an instance
// that does not run, or is in that state already. An instance may resume by itself after the
// deadline of Pause's context, or when this process has ended. Resume is cluster.ErrConflict, once,
// if the instance has not stayed paused.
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

// DiskCopies are made at one instant.
type DiskCopies struct {
	Disks      []DiskCopy
	MaxPause   time.Duration // zero is the default
	GuestAgent bool
	// Paused, if not nil, is called while the guest is paused and its writes are flushed.
	Paused func(context.Context) error
	// Pausing, if not nil, is called before each pause, and its result after it.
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

	// Annex returns a directory on the file system of those files, which only root can enter. It
	// lasts until the node is removed.
	Annex(ctx context.Context) (string, error)
}
