package supervise

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// builtin is this package's supervisor: a separate process that listens on a socket.
type builtin struct{ config Config }

// Timing of a conversation with the supervisor.
const (
	poll         = 5 * time.Millisecond // between looks at the supervisor's socket or lock
	startTimeout = time.Minute          // of a process that does not end: the machine may be very busy
	lockTimeout  = 3 * time.Second
	callTimeout  = 30 * time.Second
	endGrace     = 3 * time.Second
)

func (c Config) file(name string) string      { return filepath.Join(c.Directory, name) }
func (c Config) socket() string               { return c.file("supervisor.sock") }
func (c Config) listFile() string             { return c.file("daemons.json") }
func (c Config) lockFile() string             { return c.file("supervisor.lock") }
func (c Config) pidFile(daemon string) string { return c.file(daemon + ".pid") }

// LogFile is where the log of a daemon is, where systemd does not keep it.
func (c Config) LogFile(daemon string) string {
	return filepath.Join(c.Directory, "log", daemon+".log")
}

// daemons are those that were applied last; none if that never happened.
func (c Config) daemons() ([]Daemon, error) {
	list, err := statefile.ReadJSON[[]Daemon](c.listFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return list, err
}

// applied reports whether the last Apply asked for the same process.
func (c Config) applied(d Daemon) bool {
	daemons, at, err := c.locate(d.Name)
	return err == nil && same(daemons[at], d)
}

// locate returns the daemons that were applied last, and the index of one of them.
func (c Config) locate(name string) (daemons []Daemon, at int, err error) {
	if daemons, err = c.daemons(); err != nil {
		return nil, 0, err
	}
	if at = slices.IndexFunc(daemons, func(d Daemon) bool { return d.Name == name }); at < 0 {
		return nil, 0, fmt.Errorf("%s: %w", name, ErrUnknown)
	}
	return daemons, at, nil
}

// start starts a program apart from this process. Its log has the name of the daemon.
func (c Config) start(daemon string, words ...string) (*exec.Cmd, error) {
	log, err := os.OpenFile(c.LogFile(daemon), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO) {
		// A daemon without a log can still report the fault of the disk.
		log, err = os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("open its log: %w", err)
	}
	defer log.Close()
	command := exec.Command(words[0], words[1:]...)
	command.Dir, command.Stdout, command.Stderr = "/", log, log
	command.Env = append(redact.Credentials(os.Environ()), Mark+"="+c.Cluster)
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := command.Start(); err != nil {
		return nil, fmt.Errorf("start it: %w", err)
	}
	return command, nil
}

// request and answer are the messages on the socket, one JSON value each way.
type request struct {
	Apply  []Daemon `json:"apply,omitempty"`
	Status bool     `json:"status,omitempty"`
	End    bool     `json:"end,omitempty"`
	Leave  bool     `json:"leave,omitempty"` // end, and let the daemons run on for a successor
}

type answer struct {
	Status  []Status `json:"status,omitempty"`
	Problem string   `json:"problem,omitempty"`
	Program string   `json:"program,omitempty"` // identity of the program that the supervisor runs
}

// Apply implements Supervisor; it starts the supervisor's process if there is none, and replaces it
// if its program is new.
func (b *builtin) Apply(ctx context.Context, daemons []Daemon) error {
	program, err := programIdentity(b.config.Program)
	if err != nil {
		return err
	}
	there, err := b.call(ctx, request{Status: true})
	if err != nil {
		err = b.start(ctx)
	} else if there.Program != program {
		err = b.replace(ctx)
	}
	if err != nil {
		return err
	}
	_, err = b.call(ctx, request{Apply: daemons})
	return err
}

// Keeps implements Supervisor.
func (b *builtin) Keeps(d Daemon) bool { return b.config.applied(d) }

// SetRunning implements Supervisor.
func (b *builtin) SetRunning(ctx context.Context, daemon string, running bool) error {
	daemons, at, err := b.config.locate(daemon)
	if err != nil {
		return err
	}
	daemons[at].Stopped = !running
	if err := b.Apply(ctx, daemons); err != nil {
		return err
	}
	status, err := b.Status(ctx)
	switch at = slices.IndexFunc(status, func(s Status) bool { return s.Name == daemon }); {
	case err != nil || at < 0 || status[at].Running == running:
		return err
	case running:
		return fmt.Errorf("the %s did not start (%s): see %s", daemon, status[at].Problem, b.config.LogFile(daemon))
	}
	return fmt.Errorf("the supervisor is of an older version and cannot stop the %s: repeat the setup first", daemon)
}

// replace has the supervisor leave, and starts its successor when it answers no more. Until then
// the one could be taken for the other.
func (b *builtin) replace(ctx context.Context) error {
	leaving, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for ask := (request{Leave: true}); ; ask = (request{Status: true}) {
		if _, err := b.call(leaving, ask); leaving.Err() != nil {
			return fmt.Errorf("the previous supervisor does not exit (%w); %s may say why", context.Cause(leaving), b.config.LogFile("supervisor"))
		} else if err != nil {
			return b.start(ctx)
		}
		time.Sleep(poll)
	}
}

// runningProgram is the kernel's link to this process's program, also after somebody replaced the
// file (proc(5)).
const runningProgram = "/proc/self/exe"

// programIdentity changes when a build replaces the program.
func programIdentity(file string) (string, error) {
	info, err := os.Stat(file)
	if err != nil {
		return "", fmt.Errorf("look at the supervisor's program: %w", err)
	}
	return fmt.Sprintf("%d %d", info.Size(), info.ModTime().UnixNano()), nil
}

// Status implements Supervisor. Without a supervisor the daemons are looked at directly.
func (b *builtin) Status(ctx context.Context) ([]Status, error) {
	got, err := b.call(ctx, request{Status: true})
	if err == nil || errors.Is(ctx.Err(), context.Canceled) {
		return got.Status, err
	}
	daemons, err := b.config.daemons()
	if err != nil {
		return nil, err
	}
	status := make([]Status, len(daemons))
	for i, d := range daemons {
		status[i] = Status{Name: d.Name, Problem: "nothing supervises it: repeat `ciao init`, `ciao join` or `singlevm setup`"}
		if p, err := statefile.ReadJSON[pidfd.ID](b.config.pidFile(d.Name)); err == nil && p.Alive() {
			status[i].Running, status[i].PID = true, p.PID
		}
	}
	return status, nil
}

// Remove implements Supervisor.
func (b *builtin) Remove(ctx context.Context) error {
	if _, err := b.call(ctx, request{End: true}); err != nil && ctx.Err() != nil {
		return err // otherwise there is none, or a broken one that endMarked finds
	}
	return endMarked(ctx, b.config.Cluster, endGrace)
}

// Logs implements Supervisor.
func (b *builtin) Logs(daemon string, lines int, follow bool) []string {
	command := []string{"tail", "-n", strconv.Itoa(lines)}
	if follow {
		command = append(command, "-F")
	}
	return append(command, b.config.LogFile(daemon))
}

// start starts the supervisor's process, apart from this one, and waits until it answers.
func (b *builtin) start(ctx context.Context) error {
	if err := os.MkdirAll(filepath.Join(b.config.Directory, "log"), 0o755); err != nil {
		return fmt.Errorf("make the directory of the daemons: %w", err)
	}
	command, err := b.config.start("supervisor", append([]string{b.config.Program}, b.config.Arguments...)...)
	if err != nil {
		return fmt.Errorf("the supervisor: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- command.Wait() }() // it ends with the child, or with this process
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		if _, err := b.call(ctx, request{Status: true}); err == nil {
			return nil
		}
		select {
		case err := <-ended:
			return fmt.Errorf("the supervisor ended at once (%w); %s says why", err, b.config.LogFile("supervisor"))
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return ctx.Err()
			}
			return fmt.Errorf("the supervisor does not answer; %s says why", b.config.LogFile("supervisor"))
		case <-time.After(poll):
		}
	}
}

func (b *builtin) call(ctx context.Context, in request) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	connection, err := (&net.Dialer{}).DialContext(ctx, "unix", b.config.socket())
	if err != nil {
		return answer{}, fmt.Errorf("reach the supervisor: %w", err)
	}
	defer connection.Close()
	if deadline, ok := ctx.Deadline(); ok {
		_ = connection.SetDeadline(deadline) // a unix socket has deadlines
	}
	var out answer
	if err := errors.Join(json.NewEncoder(connection).Encode(in), json.NewDecoder(connection).Decode(&out)); err != nil {
		return answer{}, fmt.Errorf("ask the supervisor: %w", err)
	}
	if out.Problem != "" {
		return answer{}, errors.New(out.Problem)
	}
	return out, nil
}

// lock makes this process the only supervisor of the directory. It gives an earlier one a moment to
// end.
func (c Config) lock(ctx context.Context) (*flock.Flock, error) {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	lock := flock.New(c.lockFile())
	locked, err := lock.TryLockContext(ctx, poll)
	if err != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("lock %s: %w", c.lockFile(), err)
	}
	if !locked {
		return nil, fmt.Errorf("another supervisor holds %s", c.lockFile())
	}
	return lock, nil
}
