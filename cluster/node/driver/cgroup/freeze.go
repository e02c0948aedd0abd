package cgroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Freezer freezes cgroups. Each frozen group has a watchdog process that thaws it if this process
// dies or hangs. The zero value is ready to use.
type Freezer struct {
	frozen sync.Map // by key: a func() error that thaws the group
}

// watchdog waits for EOF on its input or for a timeout, and then writes to a file. Without
// --foreground, the timeout of uutils 0.0.30 never sends SIGKILL.
const watchdog = `trap '' HUP INT TERM; timeout --foreground -s KILL "$1" cat; echo "$2" >"$3"`

// Freeze freezes the first of the named groups that exists. The group thaws when Thaw is called
// with the same key, when this process exits, or one second after the deadline of ctx. After an
// error the group is not frozen. If no group exists, the error is fs.ErrNotExist.
func (f *Freezer) Freeze(ctx context.Context, key, root string, names ...string) error {
	if _, already := f.frozen.Load(key); already {
		return nil
	}
	control, found := freezerOf(root, names)
	if !found {
		return fmt.Errorf("the control group %s has no freezer: %w", names[0], fs.ErrNotExist)
	}
	var limit time.Duration // zero is none
	if deadline, set := ctx.Deadline(); set {
		limit = max(time.Until(deadline), 0) + time.Second
	}
	guard := exec.Command("/bin/sh", "-c", watchdog, "ciao-thaw", fmt.Sprintf("%.3f", limit.Seconds()), control.thawed, control.file)
	guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := guard.StdinPipe()
	if err == nil {
		err = guard.Start()
	}
	if err != nil {
		return fmt.Errorf("start the watchdog of a pause: %w", err)
	}
	thaw := func() error {
		state, _ := os.ReadFile(control.file)
		err := control.thaw()
		if strings.TrimSpace(string(state)) == control.thawed {
			err = fmt.Errorf("%w: something else has ended the pause early; try again", cluster.ErrConflict)
		}
		input.Close()
		_ = guard.Wait() // it fails if the group is gone
		return err
	}
	if err := control.freeze(ctx); err != nil {
		_ = thaw() // the watchdog tries it, too
		return err
	}
	f.frozen.Store(key, thaw)
	return nil
}

// Thaw undoes this process's Freeze for a key, and reports whether there was one. It returns
// cluster.ErrConflict if the group was thawed early.
func (f *Freezer) Thaw(key string) (found bool, err error) {
	thaw, found := f.frozen.LoadAndDelete(key)
	if !found {
		return false, nil
	}
	return true, thaw.(func() error)()
}

// Thaw thaws the first of the named groups that exists, whoever froze it.
func Thaw(root string, names ...string) error {
	if control, found := freezerOf(root, names); found {
		return control.thaw()
	}
	return nil
}

// freezer is the control file of a group, with its two values (kernel, admin-guide/cgroup-v2 and
// cgroup-v1/freezer-subsystem).
type freezer struct{ file, frozen, thawed string }

func freezerOf(root string, names []string) (freezer, bool) {
	for _, name := range names {
		for _, f := range []freezer{
			{filepath.Join(root, find(root, name), "cgroup.freeze"), "1", "0"},
			{filepath.Join(root, "freezer", name, "freezer.state"), "FROZEN", "THAWED"},
		} {
			if _, err := os.Stat(f.file); err == nil {
				return f, true
			}
		}
	}
	return freezer{}, false
}

// freeze returns when all processes have stopped.
func (f freezer) freeze(ctx context.Context) error {
	for try := 1; ; try++ {
		if try%100 == 0 && f.frozen == "FROZEN" { // cgroup v1 can get stuck while processes fork
			_ = f.thaw()
			_ = wait.Sleep(ctx, 10*time.Millisecond)
		}
		if err := os.WriteFile(f.file, []byte(f.frozen), 0); err != nil {
			return err
		}
		state, err := os.ReadFile(f.file)
		if err != nil || strings.TrimSpace(string(state)) == "FROZEN" || key(filepath.Join(filepath.Dir(f.file), "cgroup.events"), "frozen") == 1 {
			return err
		}
		if wait.Sleep(ctx, time.Millisecond) != nil {
			return fmt.Errorf("%w: its processes did not stop: %w", cluster.ErrTimeout, context.Cause(ctx))
		}
	}
}

func (f freezer) thaw() error {
	if err := os.WriteFile(f.file, []byte(f.thawed), 0); err != nil {
		if _, gone := os.Stat(f.file); !errors.Is(gone, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
