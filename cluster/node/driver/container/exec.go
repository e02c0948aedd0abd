package container

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Exec executes a command in the container. If the caller leaves, the command is killed if its
// process is visible from here, and its input ends.
func (d *Driver) Exec(ctx context.Context, id string, e driver.Execution) (int, error) {
	if err := d.ready(ctx); err != nil {
		return 0, err
	}
	doing := "execute a command in instance " + id
	options := container.ExecOptions{
		Cmd:          e.Command,
		User:         e.User,
		WorkingDir:   e.Directory,
		Env:          e.Environment,
		Tty:          e.TTY,
		AttachStdin:  e.Stdin != nil,
		AttachStdout: !e.Detach,
		AttachStderr: !e.Detach && !e.TTY,
		ConsoleSize:  consoleSize(e.Size),
	}
	made, err := d.engine().ContainerExecCreate(ctx, d.name(id), options)
	switch {
	case cerrdefs.IsNotFound(err):
		return 0, fmt.Errorf("%s: this node does not have its container: %w", doing, cluster.ErrNotFound)
	case cerrdefs.IsConflict(err):
		return 0, fmt.Errorf("%s: it is not running; start it first: %w", doing, cluster.ErrConflict)
	case err != nil:
		return 0, classify(doing, err)
	case e.Detach:
		return 0, classify(doing, d.engine().ContainerExecStart(ctx, made.ID, container.ExecStartOptions{Detach: true}))
	}
	attached, err := d.engine().ContainerExecAttach(ctx, made.ID, container.ExecAttachOptions{Tty: e.TTY, ConsoleSize: consoleSize(e.Size)})
	if err != nil {
		return 0, classify(doing, err)
	}
	defer attached.Close()
	complaint := &complaint{out: e.Stdout}
	e.Stdout = complaint
	if err := attend(ctx, e, &attached, made.ID, d.engine().ContainerExecResize); err != nil {
		// Before the connection is closed: an engine that cannot write calls the command ended.
		d.endLeft(context.WithoutCancel(ctx), made.ID, e)
		return 0, classify(doing, err)
	}
	code, err := d.executed(ctx, made.ID, doing)
	if err != nil {
		return 0, err
	}
	return complaint.judge(code, cmp.Or(e.Stderr, complaint.out))
}

// Signal sends a signal to the container's main process.
func (d *Driver) Signal(ctx context.Context, id string, number int) error {
	if err := d.ready(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	doing := "signal instance " + id
	err := d.engine().ContainerKill(ctx, d.name(id), strconv.Itoa(number))
	if cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) {
		return fmt.Errorf("%s: it is not running: %w", doing, cluster.ErrConflict)
	}
	return classify(doing, err)
}

// resizer is a Docker API call: ContainerResize or ContainerExecResize.
type resizer func(ctx context.Context, id string, size container.ResizeOptions) error

// attend copies input and output until the command or ctx ends. With a terminal, it also forwards
// the terminal's size.
func attend(ctx context.Context, e driver.Execution, attached *types.HijackedResponse, id string, resize resizer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = attached.Conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	if e.Stdin != nil {
		go func() { // it ends with the input, or with the connection
			_, _ = io.Copy(attached.Conn, e.Stdin)
			_ = attached.CloseWrite()
		}()
	}
	if e.TTY {
		go forwardSizes(ctx, e, id, resize)
		_, err := io.Copy(e.Stdout, attached.Reader)
		return ended(ctx, err)
	}
	_, err := stdcopy.StdCopy(e.Stdout, e.Stderr, attached.Reader)
	return ended(ctx, err)
}

// ended prefers the reason why the caller left to the connection error that followed.
func ended(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// forwardSizes keeps the TTY the same size as the client's terminal until ctx is done. It also sets
// the initial size, because Docker before version 23 ignores ConsoleSize.
//
// Failed calls are retried. Docker cannot resize a container that is not running yet, and resizing
// an exec times out if the command has not started within ten seconds.
func forwardSizes(ctx context.Context, e driver.Execution, id string, resize resizer) {
	for size, pause := e.Size, 10*time.Millisecond; ; pause = min(pause+pause/4, time.Second) {
		var retry <-chan time.Time
		options := container.ResizeOptions{Width: uint(size.Width), Height: uint(size.Height)}
		if size != (cluster.TerminalSize{}) && resize(ctx, id, options) != nil {
			retry = time.After(pause)
		}
		select {
		case size = <-e.Resize:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// executed returns the exit code. The engine closes the streams a moment before it knows the code,
// and reports 0 until then.
func (d *Driver) executed(ctx context.Context, execution, doing string) (int, error) {
	for retries := 0; ; retries++ {
		result, err := d.inspectExecution(ctx, execution)
		if err != nil {
			return 0, classify(doing, err)
		}
		if !result.Running {
			return result.ExitCode, nil
		}
		if err := wait.Sleep(ctx, wait.Backoff(time.Millisecond, time.Second, retries)); err != nil {
			return 0, classify(doing, err)
		}
	}
}

func (d *Driver) inspectExecution(ctx context.Context, execution string) (container.ExecInspect, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	return d.engine().ContainerExecInspect(ctx, execution)
}

// consoleSize is a terminal size in the engine's form.
func consoleSize(size cluster.TerminalSize) *[2]uint {
	if size == (cluster.TerminalSize{}) {
		return nil
	}
	return &[2]uint{uint(size.Height), uint(size.Width)}
}

const (
	// how long an abandoned command may take to end, and to begin if it has not yet
	leaveWait = 2 * time.Second
	leaveLook = 50 * time.Millisecond // between checks whether it has begun
)

// endLeft ends a command whose caller left. The engine cannot do that. So the command's process is
// asked to end and then killed, if it is visible from here and certainly the command's. Its
// children may go on, unless e.Kill is set.
func (d *Driver) endLeft(ctx context.Context, execution string, e driver.Execution) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	process, err := d.processOf(ctx, execution)
	if err != nil {
		d.log.Debug("a command whose caller left may still be running", "error", err)
	}
	if process == nil {
		return
	}
	defer process.Close()
	if e.Kill {
		pidfd.KillTree(ctx, process.PID)
		return
	}
	signal := unix.SIGTERM
	if e.TTY {
		signal = unix.SIGHUP // a shell at a terminal ignores SIGTERM
	}
	if !process.End(ctx, signal, leaveWait) {
		process.End(ctx, unix.SIGKILL, leaveWait)
	}
}

// processOf opens the process of a running command; nil if it has ended or does not begin.
func (d *Driver) processOf(ctx context.Context, execution string) (*pidfd.Process, error) {
	for begun := time.Now(); ; {
		now, err := d.engine().ContainerExecInspect(ctx, execution)
		switch {
		case err != nil:
			return nil, err
		case now.Running && now.Pid > 0:
			return d.open(ctx, execution, now.ContainerID, now.Pid)
		case now.Pid > 0 || time.Since(begun) > leaveWait:
			return nil, nil
		}
		if err := wait.Sleep(ctx, leaveLook); err != nil {
			return nil, err
		}
	}
}

// open opens a process and then checks that the process id still belongs to the command: it is in
// the container's control group, and the command still runs.
func (d *Driver) open(ctx context.Context, execution, container string, pid int) (*pidfd.Process, error) {
	process, err := pidfd.Open(pid)
	if errors.Is(err, os.ErrProcessDone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err == nil && !bytes.Contains(groups, []byte(container)) {
		err = fmt.Errorf("process %d does not seem to be in the container", pid)
	}
	if err == nil {
		now, failure := d.engine().ContainerExecInspect(ctx, execution)
		if failure == nil && now.Running && now.Pid == pid {
			return process, nil
		}
		err = failure
	}
	process.Close()
	return nil, err
}
