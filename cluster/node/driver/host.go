package driver

import "context"

// Host is the launcher's interface for tasks that work on its instances' data.
type Host interface {
	// Hold locks and returns the instances on the node that use one of the volumes, and the
	// instance with the given id unless that is empty. Until release is called, none of them is
	// started, stopped, changed or deleted, no other instance starts with one of the volumes, and
	// no other task can hold them. They may still exit.
	//
	// Keep holds short: a blocked operation waits a few seconds, and then cancels the task's
	// context with a cause of class cluster.ErrConflict. The operation continues after release.
	Hold(ctx context.Context, instance string, volumes []string) (held []Held, release func(), err error)
}

// Held is an instance that a task holds.
type Held struct {
	ID, Name string
	Driver   Driver
	Running  bool // when it was held
	Guard    Guard
}

// Guard records a task's changes to a held instance, so that they are undone even if the launcher
// is killed.
type Guard interface {
	// Pause calls the instance's Pauser. Health checks are ignored until Resume or the release.
	Pause(ctx context.Context) error
	Resume(ctx context.Context) error
	// SuspendChecks ignores health checks during a pause that the driver manages itself.
	SuspendChecks() (end func())
	// Defer records a command for the next launcher to execute in the instance, in case this one
	// exits before the release.
	Defer(command []string) error
}
