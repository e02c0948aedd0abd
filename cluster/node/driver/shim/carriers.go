package shim

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
)

// Carriers are the instances of one driver on one node, each with a shim. A driver embeds them.
type Carriers struct {
	Instances string // directory that holds a directory for each instance, named by its id
	Part      string // name of the carrier's directory there
	// Mark, Part and the id name an instance's control group and network namespace. Each node needs
	// its own mark.
	Mark      string
	Noun      string  // what an instance is called in errors
	TimeScale float64 // multiplies every deadline
	// Watchdog is the period with which Watch looks for frozen programs, and kills them; see
	// pidfd.KillIfFrozen. Zero leaves them alone.
	Watchdog time.Duration
	Logger   *slog.Logger
	Timed    bool // a watch marks the times of output, for TimedLogs

	meter    cgroup.Meter
	mu       sync.Mutex
	watchers map[chan string]bool
}

// Carrier is the directory of one instance. It has the files of the driver and those of the shim.
type Carrier struct {
	Shim
	ID string
}

// Carrier returns the carrier of an instance, which may not exist.
func (c *Carriers) Carrier(id string) Carrier {
	return Carrier{Shim{Directory: filepath.Join(c.Instances, id, c.Part), Owner: c.Noun + " " + id}, id}
}

// Status is the carrier's status, without how the program ended, which the state tells.
func (c Carrier) Status(generation uint64) (driver.Status, State, error) {
	state, err := c.State()
	status := driver.Status{ID: c.ID, Generation: generation, Condition: driver.Created, Started: state.Begun}
	switch {
	case state.Running:
		status.Condition = driver.Running
	case !state.Begun.IsZero():
		status.Condition, status.Killed = driver.Ended, state.Killed
	}
	return status, state, err
}

// Group is the name of an instance's control group and network namespace.
func (c *Carriers) Group(id string) string { return c.Mark + "-" + c.Part + "-" + id }

// Scaled multiplies a deadline by the time scale.
func (c *Carriers) Scaled(duration time.Duration) time.Duration {
	return time.Duration(c.TimeScale * float64(duration))
}

// Sample samples the control groups of running instances. Disk usage is unknown.
func (c *Carriers) Sample(ids []string) []cluster.InstanceStatistics {
	samples := map[string]cgroup.Sample{}
	for _, id := range ids {
		if running, err := c.Carrier(id).Running(); err != nil || !running {
			continue
		}
		if used, ok := cgroup.Read(cgroup.Root, c.Group(id)); ok {
			samples[id] = cgroup.Sample{At: time.Now(), Used: used}
		}
	}
	return c.meter.Compare(samples)
}

// Traces are the ids of all instances that left anything on this node.
func (c *Carriers) Traces() map[string]bool {
	found := map[string]bool{}
	paths, _ := filepath.Glob(c.Carrier("*").Directory) // the patterns are well formed
	for _, path := range paths {
		found[filepath.Base(filepath.Dir(path))] = true
	}
	namespaces, _ := filepath.Glob(netns.Path(c.Group("*")))
	for _, name := range append(cgroup.List(cgroup.Root, c.Group("")), namespaces...) {
		if id, ours := strings.CutPrefix(filepath.Base(name), c.Group("")); ours && cluster.ValidID(id) {
			found[id] = true
		}
	}
	return found
}

// Trace says whether an instance left anything on this node.
func (c *Carriers) Trace(id string) bool { return c.Traces()[id] }

// Clean removes all instances of the node and everything they left. remove is the driver's Delete.
func (c *Carriers) Clean(ctx context.Context, remove func(ctx context.Context, id string) error) error {
	var problems []error
	for id := range c.Traces() {
		problems = append(problems, remove(ctx, id))
	}
	return errors.Join(append(problems, cgroup.Leave(ctx, c.Mark))...)
}

// Crash does to all instances of the node what a power loss does. It kills the shims first, so that
// nobody records how anything ended, and removes the network namespaces. Directories stay.
func (c *Carriers) Crash(ctx context.Context) error {
	var problems []error
	for id := range c.Traces() {
		problems = append(problems, c.Carrier(id).awaitRecord(ctx))
		c.Carrier(id).Kill()
		problems = append(problems, c.Carrier(id).Wait(ctx), cgroup.Remove(ctx, cgroup.Root, c.Group(id)))
		if _, err := os.Lstat(netns.Path(c.Group(id))); err == nil {
			problems = append(problems, netns.Remove(c.Group(id)))
		}
	}
	return errors.Join(problems...)
}

// Signal sends a signal to everything that runs in the node's instances.
func (c *Carriers) Signal(signal syscall.Signal) error {
	var problems []error
	for id := range c.Traces() {
		problems = append(problems, cgroup.Signal(cgroup.Root, c.Group(id), signal))
	}
	return errors.Join(problems...)
}
