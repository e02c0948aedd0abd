package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/wait"
)

// An engine that is killed while it starts a container may leave the container's processes running.
// The next engine believes that the container never ran. It does not end the processes, and it
// cannot start the container, because containerd still has it. So the driver kills the processes
// and their containerd shim, after which containerd removes its own records. Control groups may
// stay.

// bundles are the directories in which containerd keeps containers: one that the engine started,
// and the system's.
var bundles = []string{
	"/run/docker/containerd/daemon/io.containerd.runtime.v2.task/moby",
	"/run/containerd/io.containerd.runtime.v2.task/moby",
}

// orphanLimit is how long killed processes may take to disappear.
const orphanLimit = 10 * time.Second

// endOrphan ends what an earlier engine left of a container that does not run, or that the engine
// does not know. It says whether there was anything.
func (d *Driver) endOrphan(ctx context.Context, containerID string) (was bool, err error) {
	left, err := d.lastingRemains(ctx, containerID)
	if err != nil || left.none() {
		return false, err
	}
	d.log.Warn("ending what an earlier Docker Engine left of a container", "container", containerID, "left", left.String())
	ctx, cancel := context.WithTimeout(ctx, orphanLimit)
	defer cancel()
	lastShim := time.Now()
	for !left.none() {
		for _, group := range left.groups {
			endGroup(group)
		}
		for _, pid := range left.shims {
			if err := killShim(pid, containerID); err != nil {
				return true, err
			}
		}
		if len(left.shims) > 0 {
			lastShim = time.Now()
		} else if time.Since(lastShim) > patience {
			endBundles(left.bundles)
		}
		if err := wait.Sleep(ctx, 10*time.Millisecond); err != nil {
			return true, fmt.Errorf("an earlier Docker Engine left %s of container %s, which cannot be removed: %w", left, containerID, err)
		}
		if left, err = d.remainsOf(containerID); err != nil {
			return true, err
		}
	}
	return true, nil
}

// patience is how long the driver waits for containerd to delete a container's bundle directory,
// before deleting it itself. containerd leaves the bundle behind if it is killed or times out.
const patience = 3 * time.Second

// endBundles removes containerd's own directory of a container, but nothing that is mounted there.
func endBundles(bundles []string) {
	for _, bundle := range bundles {
		entries, err := os.ReadDir(bundle)
		if err != nil {
			continue
		}
		for _, entry := range entries {
			// fails for directories that are not empty, as it should
			_ = os.Remove(filepath.Join(bundle, entry.Name()))
		}
		_ = os.Remove(bundle) // the caller checks again
	}
}

// remains is what is left of a container that does not run.
type remains struct {
	groups, bundles []string
	shims           []int // may be alone if containerd was killed while it started the container
}

func (d *Driver) remainsOf(containerID string) (left remains, err error) {
	left.groups = d.groupsOf(containerID)
	for _, directory := range bundles {
		if bundle := filepath.Join(directory, containerID); exists(bundle) {
			left.bundles = append(left.bundles, bundle)
		}
	}
	left.shims, err = shimsOf(containerID)
	return left, err
}

// lastingRemains ignores a shim that is alone for a moment, as after the normal end of its
// container.
func (d *Driver) lastingRemains(ctx context.Context, containerID string) (remains, error) {
	left, err := d.remainsOf(containerID)
	if err != nil || len(left.shims) == 0 || len(left.groups)+len(left.bundles) > 0 {
		return left, err
	}
	if err := wait.Sleep(ctx, shimEnd); err != nil {
		return remains{}, err
	}
	return d.remainsOf(containerID)
}

// shimEnd is much longer than a shim takes to end after its container.
const shimEnd = 200 * time.Millisecond

func (r remains) none() bool { return len(r.groups)+len(r.bundles)+len(r.shims) == 0 }

func (r remains) String() string {
	what := slices.Concat(r.groups, r.bundles)
	for _, pid := range r.shims {
		what = append(what, "process "+strconv.Itoa(pid))
	}
	return strings.Join(what, ", ")
}

// groupsOf finds a container's control groups, in both versions.
func (d *Driver) groupsOf(containerID string) []string {
	var found []string
	for _, name := range d.groups.of(containerID) {
		for _, pattern := range []string{filepath.Join(cgroup.Root, name), filepath.Join(cgroup.Root, "*", name)} {
			groups, _ := filepath.Glob(pattern) // the pattern is well formed
			found = append(found, groups...)
		}
	}
	return found
}

// endGroup kills the processes of a control group and removes it when it is empty. The caller
// repeats it.
func endGroup(group string) {
	if os.Remove(group) == nil {
		return
	}
	text, err := os.ReadFile(filepath.Join(group, "cgroup.procs"))
	if err != nil {
		return
	}
	for _, word := range strings.Fields(string(text)) {
		if pid, err := strconv.Atoi(word); err == nil && pid > 1 {
			_ = unix.Kill(pid, unix.SIGKILL) // it may have ended
		}
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// shimsOf finds containerd's shims of a container.
func shimsOf(containerID string) ([]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	}
	var found []int
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil && isShim(pid, containerID) {
			found = append(found, pid)
		}
	}
	return found, nil
}

func isShim(pid int, containerID string) bool {
	data, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
	if err != nil {
		return false
	}
	words := strings.Split(string(data), "\x00")
	return strings.HasPrefix(filepath.Base(words[0]), "containerd-shim") && slices.Contains(words, containerID) &&
		// containerd removes the rest of a dead shim with this command
		!slices.Contains(words, "delete")
}

func killShim(pid int, containerID string) error {
	process, err := pidfd.Open(pid)
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	if err != nil {
		return err
	}
	defer process.Close()
	if !isShim(pid, containerID) {
		return nil
	}
	return process.Signal(unix.SIGKILL)
}
