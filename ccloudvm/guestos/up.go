package guestos

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// An UpCommand is an entry of a project's up.
type UpCommand struct {
	Text     string `json:"text"`
	Server   string `json:"server"`   // identifies a command that keeps running; empty for others
	Composes bool   `json:"composes"` // it starts containers, and returns before they are ready
	Optional bool   `json:"optional"` // its failure is not that of up
	Migrates bool   `json:"migrates"` // it is confined to the guest's own databases
}

// Up describes a run of a project's commands.
type Up struct {
	VM       string
	Commands []UpCommand
	Dir      string
	Env      map[string]string
	Stderr   io.Writer // receives the commands' output
	// Binds must be in place, or no command runs.
	Binds []state.Bind
	// Patience is how long a server may take to listen or to stop. LongPatience applies while no
	// server listens.
	Patience, LongPatience     time.Duration
	Restart, RestartContainers bool
}

// An UpReport says how a project's commands went. Commands are given by their index.
type UpReport struct {
	Unbound   bool
	Failed    *int   // the command that has failed
	Status    int    // its exit status
	Container string // the container that has failed, and how
	Ports     []int  // on which the new servers and containers listen
	Ended     []int  // the servers that have exited with status 0, and the optional commands that failed
	Silent    []int  // the servers that do not listen
}

// Up stops the servers that are no longer among the commands, runs the commands, and waits until
// the new servers listen.
func (g *Guest) Up(ctx context.Context, u Up) (UpReport, error) {
	return g.inLoginShell(ctx, "up", u, object{
		"vm": u.VM, "binds": list(u.Binds), "patience": u.Patience.Seconds(), "long_patience": u.LongPatience.Seconds(),
		"restart": u.Restart, "restart_containers": u.RestartContainers,
	})
}

// CheckUp reports a server or a container that has failed since [Guest.Up].
func (g *Guest) CheckUp(ctx context.Context, u Up) (UpReport, error) {
	return g.inLoginShell(ctx, "check", u, object{})
}

// inLoginShell runs an operation with the variables, umask and directory that a command would have.
func (g *Guest) inLoginShell(ctx context.Context, operation string, u Up, arguments object) (report UpReport, err error) {
	var out guest.Output
	err = g.Run(ctx, guest.Command{Argv: []string{"sh", "-c", "umask; exec env -0"}, Login: true, Dir: u.Dir, Env: u.Env, Stdout: &out, Stderr: u.Stderr})
	if err != nil {
		return report, err
	}
	first, variables, _ := strings.Cut(out.String(), "\n")
	umask, err := strconv.ParseUint(first, 8, 16)
	if err != nil {
		return report, fmt.Errorf("cannot read the environment of the login shell: %w", err)
	}
	arguments["shell"], arguments["commands"] = object{"umask": umask, "variables": []byte(variables)}, list(u.Commands)
	err = g.asUser(ctx, guestd.Call{Operation: operation, Arguments: arguments, Result: &report, Stderr: u.Stderr})
	return report, err
}
