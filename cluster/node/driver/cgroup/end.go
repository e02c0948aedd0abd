package cgroup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Kill kills the processes of a group and waits until all are gone. A missing group counts as
// empty.
func Kill(ctx context.Context, root, name string) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		left, err := Processes(root, name)
		if err != nil || len(left) == 0 {
			return err
		}
		for pid := range left {
			syscall.Kill(pid, syscall.SIGKILL) // the process may have ended in between
		}
		_ = Thaw(root, name) // in cgroup v1, a frozen process cannot be killed
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: the processes of control group %s have not exited, although they were killed: %w", cluster.ErrUnavailable, name, context.Cause(ctx))
		}
	}
}

// Remove kills the processes of a group and removes it from every hierarchy.
func Remove(ctx context.Context, root, name string) error {
	if err := Kill(ctx, root, name); err != nil {
		return err
	}
	for _, directory := range directories(root, name) {
		awaitEmpty(ctx, directory)
		if err := os.Remove(directory); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: remove the control group: %w", cluster.ErrUnavailable, err)
		}
	}
	return nil
}

// exitWait is how long awaitEmpty waits.
const exitWait = 10 * time.Second

// awaitEmpty waits until a cgroup v2 group can be removed. cgroup.procs omits a process once all
// its threads have begun to exit, but the last one may still be freeing the process's memory.
func awaitEmpty(ctx context.Context, directory string) {
	ctx, cancel := context.WithTimeout(ctx, exitWait)
	defer cancel()
	for key(filepath.Join(directory, "cgroup.events"), "populated") == 1 && wait.Sleep(ctx, 2*time.Millisecond) == nil {
	}
}

// Signal sends a signal to every process of a group.
func Signal(root, name string, signal syscall.Signal) error {
	inside, err := Processes(root, name)
	problems := []error{err}
	for pid := range inside {
		if err := syscall.Kill(pid, signal); err != nil && !errors.Is(err, syscall.ESRCH) {
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

// List lists the groups whose names begin with the prefix.
func List(root, prefix string) []string {
	var names []string
	for _, directory := range directories(root, prefix+"*") {
		names = append(names, filepath.Base(directory))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// directories are the directories of a group: in version 2 one, possibly in a home; in version 1
// one for each hierarchy.
func directories(root, pattern string) []string {
	var all []string
	for _, above := range []string{"", "*", filepath.Join(slice, unitOf("*"))} {
		// the patterns are well formed
		found, _ := filepath.Glob(filepath.Join(root, above, pattern))
		for _, directory := range found {
			if filepath.Ext(directory) != ".service" { // that is a home or a daemon
				all = append(all, directory)
			}
		}
	}
	return all
}

// Processes are the ids of a group's processes that are visible from here.
func Processes(root, name string) (map[int]bool, error) {
	pids := map[int]bool{}
	for _, directory := range directories(root, name) {
		file, err := os.Open(filepath.Join(directory, "cgroup.procs"))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%w: list the processes of the control group: %w", cluster.ErrUnavailable, err)
		}
		for lines := bufio.NewScanner(file); lines.Scan(); {
			if pid, err := strconv.Atoi(strings.TrimSpace(lines.Text())); err == nil && pid > 1 {
				pids[pid] = true
			}
		}
		file.Close()
	}
	return pids, nil
}
