// Package movehost is the contract between the launcher, which owns a node's instances, and package
// move, which transfers them to another node. Start reading at [Host].
package movehost

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Mover is the launcher's view of package move.
type Mover interface {
	// Recover restores the attempts that a restart has interrupted. The launcher calls it once,
	// before it works on any instance. All sessions end with ctx.
	Recover(ctx context.Context, host Host) error
	// Run removes the leftovers of those attempts, and returns when that context and all sessions
	// have ended.
	Run()
	// Step runs a step of an attempt.
	Step(ctx context.Context, step task.Move, report task.Report) (task.Result, error)

	// Token returns the token of a volume that a move has installed, or zero.
	Token(volume string) uint64
	// Brought reports whether the data that an instance has yet to adopt came from a move.
	Brought(instance string) bool
	// CheckStorage refuses the description of a volume that predates its conversion on this node.
	CheckStorage(payload.Volume) error
}

// Host is the launcher's interface for moves.
type Host interface {
	// Name is "node" and the node's host name, for messages.
	Name() string
	// Driver returns the driver of a kind, or nil.
	Driver(cluster.Kind) driver.Driver

	// Freeze takes instances and volumes out of the launcher's control, after the operations in
	// progress have ended. The launcher then records commands but does not carry them out, except
	// for a Delete, and it ignores exits. It calls cancel if a command waits. Freeze fails if an
	// instance is not in the described state, or if another running one uses a volume.
	Freeze(ctx context.Context, instances []task.MovingInstance, volumes []string, cancel context.CancelCauseFunc) (Departure, error)
	// Frozen restores a Departure after a restart. Call it only from [Mover.Recover].
	Frozen(instances, volumes []string, sealed bool) Departure

	// Reserve reserves CPU, memory and disk for instances that the node does not have.
	Reserve(instances []task.MovingInstance) (Arrival, error)
	// Reserved restores an Arrival after a restart. Call it only from [Mover.Recover].
	Reserved(instances []string) Arrival
}

// Departure is a group of frozen instances and volumes.
type Departure interface {
	// Running reports whether an instance was running when Freeze returned.
	Running(instance string) bool
	// Has reports whether the node still has an instance, or own data that waits for it.
	Has(instance string) bool
	// Halt records that the running instances are about to be stopped, so that they start again
	// after Thaw or a crash.
	Halt(ctx context.Context) error
	// Pause reports the running instances as paused, and suspends their health checks. It does not
	// block.
	Pause()
	// Unmount flushes and releases the file systems in Ceph of the instances, which must have
	// stopped. Their next start mounts them again.
	Unmount(ctx context.Context) error
	// Seal stops commands from cancelling the move, and lets a Delete proceed. The caller must no
	// longer read the data.
	Seal()

	// Convert durably records a volume's new storage and token in the instances. They do not start
	// again in their present generation. It is idempotent.
	Convert(ctx context.Context, volume string, to cluster.Storage, token uint64) error
	// Thaw returns the instances to the launcher, which then carries out the waiting commands.
	Thaw()
	// Drop erases the instances. Commands for the volumes stay blocked until Thaw is called. It is
	// idempotent.
	Drop(ctx context.Context) error
}

// Arrival is a group of instances that may come to the node. The launcher does not report them, and
// treats commands for them as for unknown instances until Install.
type Arrival interface {
	// Fetch downloads an instance's image.
	Fetch(ctx context.Context, instance string) error
	// Receive records a VM that arrives live, and returns its description for
	// [driver.Migrator.Immigrate].
	Receive(ctx context.Context, instance string) (driver.Instance, error)

	// Install lets the instances start.
	Install()
	// Settle ends the reservation after Install. A VM that has received no command is reported as
	// stopped in its previous generation from now on, so the controller starts or deletes it.
	Settle()
	// Discard erases the VMs, and ends the reservation. It is idempotent.
	Discard(ctx context.Context) error
}
