package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/creack/pty"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// leaveWait is how long a command may take to end after its caller has left.
const leaveWait = 2 * time.Second

// Logs implements driver.Logger.
func (d *Driver) Logs(ctx context.Context, id string, lines int, follow bool, w io.Writer) error {
	return d.withLog(id, func(c carrier) error { return c.Logs(ctx, lines, follow, w) })
}

// TimedLogs implements driver.TimedLogger.
func (d *Driver) TimedLogs(ctx context.Context, id string, q driver.LogQuery, emit func([]driver.LogChunk) error) error {
	return d.withLog(id, func(c carrier) error { return c.TimedLogs(ctx, q, emit) })
}

func (d *Driver) withLog(id string, read func(carrier) error) error {
	c := d.carrier(id)
	if _, err := c.describe(); missing(err) {
		return fmt.Errorf("%w: this node does not have a process of instance %s", cluster.ErrNotFound, id)
	}
	return driver.Classify(read(c))
}

// Exec implements driver.Executor. The command runs as the process's user, in its namespaces and
// control group, with its environment.
func (d *Driver) Exec(ctx context.Context, id string, e driver.Execution) (int, error) {
	if e.User != "" {
		return 0, fmt.Errorf("%w: a command in a process always runs as the process's user; omit --user", cluster.ErrInvalid)
	}
	c := d.carrier(id)
	described, err := c.describe()
	if missing(err) {
		return 0, fmt.Errorf("%w: this node does not have a process of instance %s", cluster.ErrNotFound, id)
	}
	status, err := d.status(c)
	if err != nil {
		return 0, driver.Classify(err)
	}
	if status.Condition != driver.Running || !c.Has("up") {
		return 0, fmt.Errorf("%w: instance %s is not running; start it first", cluster.ErrConflict, id)
	}
	log, err := os.CreateTemp(c.Directory, "exec-*.log")
	if err != nil {
		return 0, driver.Classify(fmt.Errorf("execute a command in instance %s: %w", id, err))
	}
	defer os.Remove(log.Name())
	defer log.Close()
	arguments := append(d.options(c, log.Name()), "exec")
	if e.TTY {
		arguments = append(arguments, "--env=TERM=xterm")
	}
	for _, variable := range e.Environment {
		arguments = append(arguments, "--env="+variable)
	}
	if e.Directory != "" {
		arguments = append(arguments, "--cwd="+e.Directory)
	}
	v := view{root: c.File("root"), shared: d.shared(described.Spec), volumes: described.mounted()}.with(described.Bound)
	direct := !e.TTY && prefersShell(e, slices.Concat(environment(described), e.Environment)) && v.executable(shell) == nil
	switch {
	case e.TTY:
		arguments = append(arguments, "--tty", id)
	case direct:
		arguments = append(arguments, "--preserve-fds", "3", id, shell, "-c", takeStreams, "sh")
	default:
		arguments = append(arguments, id)
	}
	arguments = append(arguments, e.Command...)
	command := exec.CommandContext(ctx, arguments[0], arguments[1:]...)
	// the runtime passes the signal on
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	if e.Kill {
		command.Cancel = func() error { pidfd.KillTree(context.WithoutCancel(ctx), command.Process.Pid); return nil }
	}
	command.WaitDelay = leaveWait
	if e.TTY {
		err = attend(ctx, command, e)
	} else {
		err = run(command, e, direct)
	}
	return code(command, err, runc.Complaint(log.Name()))
}

// attend gives the runtime a terminal. The runtime passes its size on to the command's own
// terminal.
func attend(ctx context.Context, command *exec.Cmd, e driver.Execution) error {
	terminal, err := pty.StartWithSize(command, size(e.Size))
	if err != nil {
		return err
	}
	defer terminal.Close()
	sizes, cancel := context.WithCancel(ctx)
	defer cancel()
	go resize(sizes, terminal, e.Resize)
	if e.Stdin != nil {
		// it ends with the input, or with the terminal
		go func() { _, _ = io.Copy(terminal, e.Stdin) }()
	}
	printed := make(chan struct{})
	go func() {
		// ends with EIO when nobody has the terminal open
		_, _ = io.Copy(e.Stdout, terminal)
		close(printed)
	}()
	err = command.Wait()
	select {
	case <-printed:
	case <-ctx.Done():
	}
	return err
}

func resize(ctx context.Context, terminal *os.File, sizes <-chan cluster.TerminalSize) {
	for {
		select {
		case next := <-sizes:
			_ = pty.Setsize(terminal, size(next))
		case <-ctx.Done():
			return
		}
	}
}

func size(s cluster.TerminalSize) *pty.Winsize {
	if s == (cluster.TerminalSize{}) {
		return nil
	}
	return &pty.Winsize{Rows: uint16(s.Height), Cols: uint16(s.Width)}
}

// code is the exit code of an executed command. If the runtime logged a problem, the command could
// not begin, and the runtime has already printed why; the code is then the same as a shell's.
func code(command *exec.Cmd, err error, complaint string) (int, error) {
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		return 0, driver.Classify(fmt.Errorf("execute a command: %w", err))
	}
	switch {
	case complaint == "":
		return command.ProcessState.ExitCode(), nil
	case strings.Contains(complaint, "not found"), strings.Contains(complaint, "no such file"):
		return 127, nil
	}
	return 126, nil
}
