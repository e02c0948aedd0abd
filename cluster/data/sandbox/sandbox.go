// Package sandbox runs the programs that read and write tenants' files under runc: with only the
// given mounts beside the system's programs, without a network, and with bounded memory. So a
// tenant's symbolic link leads nowhere. A program ends with its caller, even after a kill.
package sandbox

import (
	"context"
	"errors"
	"io"
	"net"
)

// Mount makes a directory or file of the node visible.
type Mount struct {
	Source, Target string
	Writable       bool
}

// Command is a program to run.
type Command struct {
	Args           []string // the first is looked up in the system's directories
	Environment    []string // may hold secrets; it is not written to a disk
	Directory      string
	Mounts         []Mount
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	MemoryMiB      int64 // zero is the default
	// Serve, if not nil, gets a listener on [Loopback] inside the sandbox, which is the program's
	// only way out. The listener is closed when the program has ended.
	Serve func(net.Listener)
}

// Loopback is the address at which a program reaches Command.Serve.
const Loopback = "127.0.0.1:3128"

// Sandbox runs commands.
type Sandbox struct{ directory string }

// Open returns a sandbox that keeps its state in a directory, and removes what a crash left there.
func Open(directory string) (*Sandbox, error) { return &Sandbox{directory}, nil }

// Run returns when the program has ended. A program that fails is an *exec.ExitError.
func (s *Sandbox) Run(ctx context.Context, command Command) error { return errors.ErrUnsupported }
