// Package sandbox runs the programs that read and write tenants' files under runc: without a
// network, with a memory limit, and with only the system's programs and the given mounts. So a
// tenant's symbolic link cannot reach the node's files. A program exits with its caller, even if
// that is killed.
package sandbox

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
	"github.com/ciaocloud/ciao/internal/child"
)

// Mount makes a directory or file of the node visible. Symbolic links in it can be read and
// created, but since Linux 5.10 not followed.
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
	Stdin          io.Reader // an error kills the program, which would mistake EOF for success
	Stdout, Stderr io.Writer
	MemoryMiB      int64  // includes the files in /tmp; zero is 1024
	Hostname       string // empty is "ciao"
	// Refuse names system calls that fail with ESRCH. The init process tolerates no other error
	// from kill(2).
	Refuse []string
	// Serve, if not nil, gets a listener on [Loopback] inside the sandbox, which is the program's
	// only network access. It runs in its own goroutine, and must return when the listener is
	// closed, which happens when the program has ended.
	Serve func(net.Listener)
}

// Loopback is the address at which a program reaches Command.Serve.
const Loopback = "127.0.0.1:3128"

// ErrOutOfMemory is the error of a program that exceeded its memory limit.
var ErrOutOfMemory = errors.New("out of memory")

// killWait is how long killed processes may take to disappear.
const killWait = time.Minute

// Sandbox runs commands.
type Sandbox struct{ directory, mark string }

// Open returns a sandbox that keeps its state in a directory, and removes the leftovers of a crash.
// mark is the prefix of its control groups' names; each node needs its own.
func Open(directory, mark string) (*Sandbox, error) {
	s := &Sandbox{directory, mark}
	bundles, _ := filepath.Glob(filepath.Join(directory, "*")) // the pattern is well formed
	for _, bundle := range bundles {
		if err := s.remove(filepath.Base(bundle)); err != nil {
			return nil, fmt.Errorf("remove the sandbox of a killed launcher: %w", err)
		}
	}
	return s, nil
}

// Available returns an error of class cluster.ErrNotFound unless the machine has runc, an init and
// the named programs.
func Available(programs ...string) error {
	_, _, err := runc.Programs()
	for _, program := range programs {
		if err == nil {
			_, err = lookUp(program)
		}
	}
	return err
}

// Collect removes the control groups that a node's killed launcher left.
func Collect(ctx context.Context, mark string) error {
	var problems []error
	for _, group := range cgroup.List(cgroup.Root, groupOf(mark, "")) {
		problems = append(problems, cgroup.Remove(ctx, cgroup.Root, group))
	}
	return errors.Join(problems...)
}

// ControllerMark is the mark of the sandbox in which a cluster's controller runs restic.
func ControllerMark(cluster string) string { return "ciao-" + cluster + "-controller" }

// Release removes all control groups of a sandbox that is not a node's.
func Release(ctx context.Context, mark string) error {
	return errors.Join(Collect(ctx, mark), cgroup.Leave(ctx, mark))
}

func groupOf(mark, name string) string { return mark + "-sandbox-" + name }

// Run returns when the program and all its children have ended. If the program fails, the error is
// an *exec.ExitError. When ctx ends, the program is killed, and the error is the context's cause.
func (s *Sandbox) Run(ctx context.Context, command Command) (err error) {
	name := rand.Text()
	bundle, group := filepath.Join(s.directory, name), groupOf(s.mark, name)
	runtime, init, err := runc.Programs()
	if err != nil {
		return err
	}
	home, err := cgroup.Home(ctx, s.mark)
	if err != nil {
		return err
	}
	spec, err := command.spec(init, path.Join("/", home, group))
	if err != nil {
		return err
	}
	if command.Serve != nil {
		stop, err := serve(spec, command.Serve)
		if err != nil {
			return fmt.Errorf("connect the sandbox: %w", err)
		}
		defer stop()
	}
	defer func() {
		if left := s.remove(name); err == nil {
			err = left
		}
	}()
	config, err := writeBundle(bundle, spec)
	if err != nil {
		return cluster.DiskFull(s.directory, fmt.Errorf("prepare the sandbox: %w", err))
	}
	defer config.Close()
	log := filepath.Join(bundle, "log")
	arguments := []string{runtime, "--root", filepath.Join(bundle, "state"), "--log", log, "--log-format", "json"}
	arguments = append(arguments, "run", "--keep", "--no-new-keyring", "--preserve-fds", "3", "--bundle", bundle, name)
	err = command.run(ctx, arguments, config, group)
	var exit *exec.ExitError
	switch complaint := runc.Complaint(log); {
	case !errors.As(err, &exit):
		return err
	case cgroup.OutOfMemory(cgroup.Root, group):
		return fmt.Errorf("%s: %w: its limit is %d MiB", command.Args[0], ErrOutOfMemory, command.memoryMiB())
	case complaint != "":
		return fmt.Errorf("cannot start %s in a sandbox: %s", command.Args[0], complaint)
	}
	return err
}

// The runtime would copy the standard streams through pipes of its own, which doubles the cost of a
// disk's backup. So the streams bypass it as descriptors 3 to 5. It reads its configuration from
// descriptor 6.
const (
	passStreams = `exec "$@" 3<&0 4>&1 5>&2 </dev/null >/dev/null 2>&1`
	takeStreams = `exec "$@" <&3 >&4 2>&5 3<&- 4>&- 5>&-`
	configPath  = "/proc/self/fd/6"
)

// run runs the runtime.
func (c Command) run(ctx context.Context, arguments []string, config *os.File, group string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	process := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", passStreams, "sh"}, arguments...)...)
	defer child.Tie(process)()
	process.Env = []string{"PATH=" + searchPath} // NOTIFY_SOCKET and LISTEN_FDS would reach the program
	process.Stdin, process.Stdout, process.Stderr = c.Stdin, c.Stdout, c.Stderr
	process.ExtraFiles = []*os.File{3: config}
	process.Cancel = func() error {
		limited, done := context.WithTimeout(context.Background(), killWait)
		defer done()
		return errors.Join(process.Process.Kill(), cgroup.Kill(limited, cgroup.Root, group))
	}
	if _, file := c.Stdin.(*os.File); c.Stdin != nil && !file {
		process.Stdin = nil
		input, err := process.StdinPipe()
		if err != nil {
			return err
		}
		go feed(input, c.Stdin, cancel) // Run does not wait for it, because a read may block
	}
	err := process.Run()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// feed copies a program's input. It closes the pipe only at the real end of the input.
func feed(pipe io.WriteCloser, input io.Reader, fail func(error)) {
	buffer := make([]byte, 256<<10)
	for {
		n, err := input.Read(buffer)
		if _, err := pipe.Write(buffer[:n]); err != nil {
			return // the program has exited
		}
		if err == io.EOF {
			pipe.Close()
			return
		}
		if err != nil {
			fail(err)
			return
		}
	}
}

// remove ends a run, and removes its control group and its bundle.
func (s *Sandbox) remove(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), killWait)
	defer cancel()
	if err := cgroup.Remove(ctx, cgroup.Root, groupOf(s.mark, name)); err != nil {
		return err
	}
	// runc 1.1 briefly mounts its own program here, and may have been killed meanwhile.
	mounts, _ := filepath.Glob(filepath.Join(s.directory, name, "state", name, "runc.*"))
	for _, mount := range mounts {
		_ = syscall.Unmount(mount, syscall.MNT_DETACH)
	}
	return os.RemoveAll(filepath.Join(s.directory, name))
}
