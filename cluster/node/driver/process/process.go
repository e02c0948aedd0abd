package process

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/runc"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
)

// Config configures the driver. Instances and Mark are required.
type Config struct {
	// Instances is the directory that holds a directory for each instance, named by its id.
	Instances string
	// Mark begins the names of the control groups and network namespaces of the node's processes.
	// Each node needs its own.
	Mark string
	// Paths are directories of the node that processes without an image can read, in addition to
	// /usr and what belongs to it.
	Paths     []string
	TimeScale float64 // multiplies every deadline; default 1
	Logger    *slog.Logger
}

// Driver runs processes. Make it with New.
type Driver struct {
	shim.Carriers
	config        Config
	runtime, init string // programs
	defaults      defaultsCache
	freezer       cgroup.Freezer
}

var (
	_ driver.Driver      = (*Driver)(nil)
	_ driver.TimedLogger = (*Driver)(nil)
	_ driver.Logger      = (*Driver)(nil)
	_ driver.Executor    = (*Driver)(nil)
	_ driver.Sampler     = (*Driver)(nil)
	_ driver.Storer      = (*Driver)(nil)
)

// New checks the configuration and looks for the necessary programs. A machine without them is
// cluster.ErrNotFound.
func New(config Config) (*Driver, error) {
	var problems cluster.Problems
	if !filepath.IsAbs(config.Instances) {
		problems.Add("Instances", "%q must be an absolute path", config.Instances)
	}
	if config.Mark == "" {
		problems.Add("Mark", "is missing")
	}
	if err := problems.Err(); err != nil {
		return nil, fmt.Errorf("process driver: %w", err)
	}
	d := &Driver{config: config, Carriers: shim.Carriers{
		Instances: config.Instances, Part: "process", Mark: config.Mark, Noun: "instance", Timed: true,
		TimeScale: cmp.Or(config.TimeScale, 1), Logger: cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
	}}
	if err := subpath.Collect(); err != nil {
		d.Logger.Warn("cannot remove the subpath mounts of a killed launcher", "error", err)
	}
	var err error
	d.runtime, d.init, err = runc.Programs()
	return d, err
}

// Kind implements driver.Driver.
func (d *Driver) Kind() cluster.Kind { return cluster.KindProcess }

// Watch implements driver.Driver.
func (d *Driver) Watch(ctx context.Context) <-chan string {
	return d.Carriers.Watch(ctx, d.List, nil)
}

// Statistics implements driver.Sampler.
func (d *Driver) Statistics(_ context.Context, ids []string) ([]cluster.InstanceStatistics, error) {
	samples := d.Sample(ids)
	for _, sample := range samples {
		if described, err := d.carrier(sample.Instance).describe(); err == nil {
			cgroup.Rank(cgroup.Root, sample.MemoryMiB<<20, driver.MemoryReservation(described.Spec.Requirements), d.Group(sample.Instance))
		}
	}
	return samples, nil
}

// Clean removes all processes of the node and everything they left.
func (d *Driver) Clean(ctx context.Context) error { return d.Carriers.Clean(ctx, d.Delete) }
