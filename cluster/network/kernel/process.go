package kernel

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// endLimit is how long killed processes may take to disappear.
const endLimit = 5 * time.Second

// endProcesses kills every process in the namespace, which is ours alone, and waits until they are
// gone.
func endProcesses(ctx context.Context, namespace *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, endLimit)
	defer cancel()
	for {
		inside, err := processesIn(namespace)
		if err != nil || len(inside) == 0 {
			return err
		}
		for _, pid := range inside {
			err := withProcess(pid, namespace, func(p *pidfd.Process) error {
				if !p.End(ctx, unix.SIGKILL, endLimit) {
					return fmt.Errorf("process %d has not exited, although it was killed: %w", pid, cluster.ErrTimeout)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
}

func processesIn(namespace *os.File) ([]int, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	var pids []int
	for _, p := range all {
		if p.PID != os.Getpid() && netns.Same(namespace, fmt.Sprintf("/proc/%d/ns/net", p.PID)) {
			pids = append(pids, p.PID)
		}
	}
	return pids, nil
}

// signal sends a signal to every process in the namespace.
func signal(namespace *os.File, number unix.Signal) error {
	inside, err := processesIn(namespace)
	for _, pid := range inside {
		err = errors.Join(err, withProcess(pid, namespace, func(p *pidfd.Process) error { return p.Signal(number) }))
	}
	return err
}

// withProcess calls do if the namespace still has the process.
func withProcess(pid int, namespace *os.File, do func(*pidfd.Process) error) error {
	found, err := pidfd.Open(pid)
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	if err != nil {
		return err
	}
	defer found.Close()
	if !netns.Same(namespace, fmt.Sprintf("/proc/%d/ns/net", pid)) {
		return nil
	}
	return do(found)
}
