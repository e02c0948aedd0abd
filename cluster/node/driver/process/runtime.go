package process

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/statefile"
)

const (
	runtimeLog = "runtime.log"
	maxOutput  = 4 << 20 // bytes of each of the two files of output, as in the container driver
	upEvery    = 5 * time.Millisecond
)

// options begin every call of the runtime.
func (d *Driver) options(c carrier, log string) []string {
	return []string{d.runtime, "--root", c.File("state"), "--log", log, "--log-format", "json"}
}

// launch starts the process under its shim and returns when it runs.
func (d *Driver) launch(ctx context.Context, c carrier, described description, turn *shim.Turn) error {
	// left by a launcher that was killed; the pattern is well formed
	stale, _ := filepath.Glob(c.File("exec-*.log"))
	for _, file := range append(stale, c.File("up"), c.File(runtimeLog)) {
		if err := os.Remove(file); err != nil && !missing(err) {
			return fmt.Errorf("clean up instance %s: %w", c.ID, err)
		}
	}
	home, err := cgroup.Home(ctx, d.config.Mark)
	if err != nil {
		return err
	}
	spec, err := d.spec(c, described, home)
	if err != nil {
		return err
	}
	if err := statefile.WriteJSON(c.File("config.json"), spec, false); err != nil {
		return err
	}
	if err := d.connect(c.ID, described.Network); err != nil {
		return fmt.Errorf("instance %s: %w", c.ID, err)
	}
	run := slices.Concat(
		// The runtime's umask applies to the directories that it copies into /run and /tmp. The
		// command gets 022 in any case.
		[]string{"/bin/sh", "-c", `umask 0; exec "$@"`, "sh"},
		d.options(c, c.File(runtimeLog)),
		[]string{"run", "--keep", "--bundle", c.Directory, "--pid-file", c.File("up"), c.ID})
	err = turn.Start(ctx, shim.Program{Arguments: run, Limit: maxOutput})
	if err != nil {
		return err
	}
	return d.awaitUp(ctx, c)
}

// awaitUp waits until the runtime has written that the process runs and the init has begun the
// command. An earlier signal would be lost.
func (d *Driver) awaitUp(ctx context.Context, c carrier) error {
	tick := time.NewTicker(upEvery)
	defer tick.Stop()
	for {
		// before looking for the file, because the process may start and end in between
		running, err := c.Running()
		if err != nil {
			return err
		}
		if c.Has("up") {
			inside, err := cgroup.Processes(cgroup.Root, d.Group(c.ID))
			if err != nil || !running || len(inside) > 1 {
				return err
			}
		}
		if !running {
			return c.notUp()
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: the process of instance %s did not start: %w", cluster.ErrUnavailable, c.ID, context.Cause(ctx))
		}
	}
}

// startError says why the runtime ended without a process. A problem that it logged would repeat;
// after a kill a retry can help.
func (c carrier) notUp() error {
	if words := runc.Complaint(c.File(runtimeLog)); words != "" {
		return fmt.Errorf("%w: cannot start the process of instance %s: %s", cluster.ErrInvalid, c.ID, words)
	}
	return fmt.Errorf("%w: the process of instance %s did not start, because its runtime was killed; try again", cluster.ErrUnavailable, c.ID)
}

// signal sends a signal to the init, which forwards it to the command. The running runtime would
// not forward all: it keeps SIGWINCH, which stops Apache, for itself.
func (d *Driver) signal(ctx context.Context, c carrier, signal cluster.Signal) {
	if running, err := c.Running(); err == nil && !running {
		return
	}
	if err := d.call(ctx, c, "kill", c.ID, strconv.Itoa(signal.Number())); err != nil {
		d.Logger.Warn("cannot send the stop signal", "instance", c.ID, "error", err)
	}
}

// call runs a short command of the runtime.
func (d *Driver) call(ctx context.Context, c carrier, command ...string) error {
	limited, cancel := context.WithTimeout(ctx, d.Scaled(killWait))
	defer cancel()
	arguments := append(d.options(c, c.File(runtimeLog)), command...)
	words, err := exec.CommandContext(limited, arguments[0], arguments[1:]...).CombinedOutput()
	return cluster.Wrap(err, "%s", bytes.TrimSpace(words))
}

// forget makes the runtime end and remove what is left of the last run.
func (d *Driver) forget(ctx context.Context, c carrier) error {
	if !c.Has("state/" + c.ID) {
		return nil
	}
	if err := d.call(ctx, c, "delete", "--force", c.ID); err != nil {
		d.Logger.Warn("the runtime cannot delete a process; removing the runtime's state directly", "instance", c.ID, "error", err)
	}
	// the control group is removed next, with all its processes
	return os.RemoveAll(c.File("state"))
}
