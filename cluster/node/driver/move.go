package driver

import (
	"context"
	"encoding/json"
	"net"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Streams connects the two nodes of a move. Both call it with the same name, and get the two ends
// of one connection, which supports CloseWrite.
type Streams func(ctx context.Context, name string) (net.Conn, error)

// Migrator is a driver that sends its instances' disks, and their memory, to another node.
type Migrator interface {
	// Blueprint describes a running instance, so that another node can continue it. If it cannot
	// migrate live, the error has cluster.CauseNotLive.
	Blueprint(ctx context.Context, id string) (json.RawMessage, error)

	// CheckBlueprint fails with cluster.CauseNotLive unless this node can continue such an
	// instance. With a nil blueprint, it checks that the node can boot one.
	CheckBlueprint(ctx context.Context, blueprint json.RawMessage) error

	// Emigrate sends an instance, running or not, and returns when the target has everything. The
	// instance is then paused or has ended, and stays so until Stay or Delete, even if this process
	// exits. After an error, the caller must call Stay.
	Emigrate(ctx context.Context, id string, e Emigration) error

	// Stay undoes Emigrate, also that of an earlier process. It resumes a paused instance, but does
	// not start one that has ended. It can be repeated.
	Stay(ctx context.Context, id string) error

	// Immigrate is the other end of Emigrate. It returns when the disks are complete and synced.
	// After a live migration the instance exists with the condition Created: a Create of the same
	// generation keeps it, and Start resumes it. If its memory is lost, Start boots it.
	Immigrate(ctx context.Context, i Immigration) error
}

// Emigration is the source's side of a migration.
type Emigration struct {
	Streams Streams
	Disks   []DiskCopy // the local ones, without To
	// Live also sends the memory. Otherwise a running guest is shut down for the last pass, and
	// loses its power after Grace.
	Live            bool
	Grace, MaxPause time.Duration
	// CaughtUp is called once, when the disks need only their last pass. The migration continues
	// when it returns nil.
	CaughtUp func(context.Context) error
	// Pausing is called once, just before the guest pauses or is shut down.
	Pausing func()
	Report  func(cluster.CopyProgress)
}

// Immigration is the target's side of a migration.
type Immigration struct {
	Streams Streams
	// Disks are those of the Emigration, in order and without From. Each To becomes a qcow2 file
	// without a backing file, which the caller may rename afterwards. In a live migration the
	// driver puts the root disk and the UEFI variables into the instance, and ignores their To.
	Disks []DiskCopy
	// Blueprint is nil unless the migration is live. Instance is then as for Create, and its
	// volumes have the places that they will have after the commit. Its port need not exist.
	Blueprint json.RawMessage
	Instance  Instance
}
