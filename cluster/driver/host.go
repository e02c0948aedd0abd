package driver

import "context"

// Host is what the launcher offers to tasks that work on the data of its instances.
type Host interface {
	// Hold returns the instances on the node that have one of the volumes, and the instance with
	// that id unless it is empty. Until release is called, none of them is started, changed or
	// deleted, and no other instance starts with one of the volumes. They may still stop or exit.
	Hold(ctx context.Context, instance string, volumes []string) (held []Held, release func(), err error)
}

// Held is an instance that a task holds.
type Held struct {
	ID, Name string
	Driver   Driver
	Running  bool // when it was held
}
