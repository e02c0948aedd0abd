package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

// lookup identifies a running process; a zombie has ended.
func lookup(pid int) (pidfd.ID, bool) {
	stat, err := pidfd.Lookup(pid)
	return stat.ID, err == nil && !stat.Exited()
}

// terminate sends SIGTERM, kills the process after the grace time, and waits until it is gone.
func terminate(ctx context.Context, p pidfd.ID, grace time.Duration) error {
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if err := p.Signal(signal); err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, grace)
		err := p.Wait(limited)
		cancel()
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("process %d survived SIGKILL", p.PID)
}

// marked finds the running processes that carry the cluster's mark, but for those of a cluster in a
// container or another machine of its own, whose processes are seen from here, too.
func marked(cluster string) []pidfd.ID {
	all := map[int]pidfd.ID{}
	for _, p := range pidfd.Marked(Mark + "=" + cluster) {
		all[p.PID] = p
	}
	var found []pidfd.ID
	for pid, p := range all {
		// An instance has process ids of its own, but a daemon from here above it.
		first := pid
		for _, more := all[first]; more && namespace(first) != namespace(os.Getpid()); _, more = all[first] {
			first = parent(first)
		}
		if namespace(first) == namespace(os.Getpid()) {
			found = append(found, p)
		}
	}
	return found
}

// parent is the process that started another one or took it over; 0 is none that is seen from here.
func parent(pid int) int {
	stat, _ := pidfd.Lookup(pid)
	return stat.Parent
}

// namespace names the process ids among which a process lives; "" if it is gone.
func namespace(pid int) string {
	name, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return name
}

// endMarked ends every process of the cluster, also those that no supervisor knows.
func endMarked(ctx context.Context, cluster string, grace time.Duration) error {
	var problems []error
	for range 5 { // one that is ending may still start another
		found := marked(cluster)
		if len(found) == 0 {
			return nil
		}
		failures := make([]error, len(found))
		var ending sync.WaitGroup
		for i, p := range found {
			ending.Go(func() { failures[i] = terminate(ctx, p, grace) })
		}
		ending.Wait()
		problems = append(problems, failures...)
	}
	return errors.Join(append(problems, fmt.Errorf("processes of cluster %s keep appearing", cluster))...)
}
