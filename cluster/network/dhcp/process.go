package dhcp

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// process is a running program that may not be our child.
type process struct {
	*pidfd.Process
	started time.Time
}

func openProcess(pid int) (*process, error) {
	found, err := pidfd.Open(pid)
	return &process{found, time.Now()}, err
}

// is reports whether the process runs these arguments in the namespace.
func (p *process) is(arguments []string, namespace string) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.PID))
	if err != nil || !slices.Equal(strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00"), arguments) {
		return false
	}
	in, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", p.PID))
	return err == nil && in == namespace && !p.Ended()
}

// collect collects an ended process if it is our child.
func (p *process) collect() { unix.Wait4(p.PID, nil, unix.WNOHANG, nil) }

// end asks the process to end, kills it if necessary, and waits until it is gone.
func (p *process) end(ctx context.Context) error {
	defer p.Close()
	if !p.End(ctx, unix.SIGTERM, time.Second) && !p.End(ctx, unix.SIGKILL, 5*time.Second) {
		return fmt.Errorf("process %d has not exited, although it was killed: %w", p.PID, cluster.ErrTimeout)
	}
	p.collect()
	return nil
}

// readPid reads a pid file.
func readPid(path string) (int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err == nil && pid < 2 {
		err = fmt.Errorf("process %d does not belong to ciao", pid)
	}
	return pid, err
}
