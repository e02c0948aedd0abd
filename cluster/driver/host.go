package driver

import "context"

// Host is what the launcher offers to tasks that work on the data of its instances.
type Host interface {
	// Hold returns the instances on the node that have one of the volumes, and the instance with
	// that id unless it is empty. Until release is called, none of them is started, stopped,
	// changed or deleted, no other instance starts with one of the volumes, and no other task holds
	// any of them. They may still exit.
	//
	// Hold them only as long as necessary: an operation waits for a few seconds, and then cancels
	// the task's context, with a cause of class cluster.ErrConflict. It goes on after release.
	Hold(ctx context.Context, instance string, volumes []string) (held []Held, release func(), err error)
}

// Held is an instance that a task holds.
type Held struct {
	ID, Name string
	Driver   Driver
	Running  bool // when it was held
	Guard    Guard
}

// Guard records what a task does to a held instance, so that it is undone even if the launcher is
// killed.
type Guard interface {
	// Pause is that of the instance's Pauser. Health checks do not count until Resume or the
	// release.
	Pause(ctx context.Context) error
	Resume(ctx context.Context) error
	// SuspendChecks is for a pause that the driver begins and undoes itself.
	SuspendChecks() (end func())
	// Defer records a command that the next launcher executes in the instance, if this one ends
	// before the release.
	Defer(command []string) error
}
