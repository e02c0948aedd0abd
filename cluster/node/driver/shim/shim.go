package shim

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
)

//go:embed shim.sh
var script string

// Files in the directory. Whether a program runs is known from the lock, which the script holds as
// long as it lives. A process is signalled only if its start time is the recorded one, so a reused
// process id does no harm.
//
//	lock       locked while the script lives
//	processes  the machine's boot, and the process ids of script and program
//	exit       the program's exit code; 128 and the signal's number if a signal ended it
//	stopped    exists if the program was asked to end
//	killed     exists if it did not end within the grace time
//	output     what the program printed; output.1 has what came before
//	dropped    the inode number of the output file that the last rotation removed
//	times-*    when it was printed; see times.go
const (
	lockFile    = "lock"
	noteFile    = "processes"
	exitFile    = "exit"
	stoppedFile = "stopped"
	killedFile  = "killed"
	outputFile  = "output"
	olderFile   = "output.1"
	droppedFile = "dropped"
)

// Shim runs one program. All methods may be called from many goroutines and processes.
type Shim struct {
	Directory string // of the files; exists, mode 0700
	Owner     string // whose program it is, for errors: "instance ID"
}

// Program is what a shim runs.
type Program struct {
	Arguments []string   // the first is looked up in the launcher's PATH
	Namespace string     // path of the program's network namespace; empty is the launcher's
	Files     []*os.File // descriptors 5 and on
	// Limit bounds each of the two files of output, in bytes, at every moment. The program then
	// counts as ended when nobody can write output any more. With 0 the program writes to the file
	// directly, and only Bound bounds it.
	Limit int
}

// State is what the files say about the last program.
type State struct {
	Running bool
	Asked   bool // the program was asked to end
	Killed  bool // it did not end within the grace time
	// the script was asked to end as well, as happens when the machine shuts down
	Down bool
	// time of the last start; zero when there was none, or when it is just happening
	Begun time.Time
	Ended time.Time // zero while the program runs, and if it was killed together with its script
	Code  *int      // unknown if the script ended first
}

// Turn is the exclusive right to start the program.
type Turn struct {
	shim Shim
	lock *os.File
}

// File is the path of a file in the directory.
func (s Shim) File(name string) string { return filepath.Join(s.Directory, name) }

// Has says whether the directory has a file.
func (s Shim) Has(name string) bool {
	_, err := os.Stat(s.File(name))
	return err == nil
}

// orphanWait is how long a killed program without a script may take to exit.
const orphanWait = time.Minute

// Take takes the turn to start the program; nil without an error means that the program runs. Take
// ends a program whose script is gone and removes the last program's state. The caller closes the
// turn.
func (s Shim) Take(ctx context.Context) (*Turn, error) {
	lock, err := s.lock()
	if err != nil || lock == nil {
		return nil, err
	}
	// Until a killed program has exited, it holds its file locks, ports and devices.
	if err = s.kill(ctx, orphanWait); err == nil {
		err = s.Forget()
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return &Turn{s, lock}, nil
}

// lock returns the locked file, which the script inherits. Package flock does not expose its file.
func (s Shim) lock() (*os.File, error) {
	lock, err := os.OpenFile(s.File(lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", s.Owner, err)
	}
	for {
		if err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
			return lock, nil
		}
		running := false
		if errors.Is(err, syscall.EWOULDBLOCK) {
			running, err = s.Running()
		}
		if running || err != nil {
			return nil, errors.Join(err, lock.Close())
		}
		runtime.Gosched() // another process is just asking Running
	}
}

// Running says whether the program's script lives. It takes a shared lock, so that two callers do
// not take each other for a script.
func (s Shim) Running() (bool, error) {
	lock := flock.New(s.File(lockFile), flock.SetFlag(os.O_RDONLY))
	defer lock.Close()
	free, err := lock.TryRLock()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && !free, cluster.Wrap(err, "ask whether %s runs", s.Owner)
}

// Close gives up the turn. After a start it does nothing, because the script has the turn.
func (t *Turn) Close() error {
	if err := t.lock.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// Start starts the program under its script and returns when both processes are recorded.
func (t *Turn) Start(ctx context.Context, program Program) error {
	s := t.shim
	if len(program.Arguments) == 0 {
		return fmt.Errorf("%w: %s has no command", cluster.ErrInvalid, s.Owner)
	}
	if _, err := exec.LookPath(program.Arguments[0]); err != nil {
		return fmt.Errorf("%w: cannot run the program of %s: %w", cluster.ErrNotFound, s.Owner, err)
	}
	ready, told, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start the program of %s: %w", s.Owner, err)
	}
	defer ready.Close()
	arguments := append([]string{"-c", script, "ciao-shim", s.Directory, strconv.Itoa(program.Limit)}, program.Arguments...)
	command := exec.Command("/bin/sh", arguments...)
	command.ExtraFiles = append([]*os.File{t.lock, told}, program.Files...)
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	output, err := s.connect(command, program.Limit)
	if err == nil {
		err = startIn(program.Namespace, command)
	}
	for _, file := range append(output, told) {
		file.Close()
	}
	if err != nil {
		return fmt.Errorf("start the program of %s: %w", s.Owner, err)
	}
	t.lock.Close()    // the script has inherited it; Running now reports the script
	go command.Wait() // collects the child if it ends while this process lives
	defer context.AfterFunc(ctx, func() { ready.SetReadDeadline(time.Now()) })()
	if word, err := io.ReadAll(ready); err != nil || len(word) == 0 {
		return fmt.Errorf("%w: the program of %s did not start; check whether the disk of %s is full: %w",
			cluster.ErrUnavailable, s.Owner, s.Directory, errors.Join(err, context.Cause(ctx)))
	}
	return nil
}

// connect connects the script's output and returns the files that the script inherits.
func (s Shim) connect(command *exec.Cmd, limit int) ([]*os.File, error) {
	if limit > 0 {
		reader, writer, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		command.Stdin, command.Stdout, command.Stderr = reader, writer, writer
		return []*os.File{reader, writer}, nil
	}
	s.Bound()
	output, err := os.OpenFile(s.File(outputFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	command.Stdout, command.Stderr = output, output
	return []*os.File{output}, nil
}

// startIn starts a command in a network namespace. A child inherits the namespace of the thread
// that starts it.
func startIn(path string, command *exec.Cmd) error {
	if path == "" {
		return command.Start()
	}
	return netns.InsidePath(path, command.Start)
}

// State reads the state of the last program.
func (s Shim) State() (State, error) {
	var state State
	running, err := s.Running()
	if err != nil {
		return state, err
	}
	state.Running = running
	begun, err := os.Stat(s.File(noteFile))
	if errors.Is(err, fs.ErrNotExist) {
		return state, nil
	}
	if err != nil {
		return state, fmt.Errorf("read the state of %s: %w", s.Owner, err)
	}
	state.Begun = begun.ModTime()
	state.Asked, state.Killed = s.Has(stoppedFile), s.Has(killedFile)
	if running {
		return state, nil
	}
	text, err := os.ReadFile(s.File(exitFile))
	if err != nil {
		return state, nil // the script was killed as well
	}
	if ended, err := os.Stat(s.File(exitFile)); err == nil {
		state.Ended = ended.ModTime()
	}
	number, down := strings.CutSuffix(strings.TrimSpace(string(text)), "!")
	state.Down = down
	if code, err := strconv.Atoi(number); err == nil {
		state.Code = &code
	}
	return state, nil
}

// Forget removes the state of the last program.
func (s Shim) Forget() error {
	for _, name := range []string{noteFile, exitFile, stoppedFile, killedFile} {
		if err := os.Remove(s.File(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("clean up %s: %w", s.Owner, err)
		}
	}
	return nil
}

// MarkStopped records that the program was asked to end.
func (s Shim) MarkStopped() error {
	return cluster.Wrap(os.WriteFile(s.File(stoppedFile), nil, 0o600), "note that %s is stopped", s.Owner)
}

// MarkKilled records that the grace time has passed. The mark only explains the end, so a full disk
// must not keep the program from being killed.
func (s Shim) MarkKilled() { _ = os.WriteFile(s.File(killedFile), nil, 0o600) }
