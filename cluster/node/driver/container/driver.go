package container

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
)

var (
	_ driver.Driver   = (*Driver)(nil)
	_ driver.Sampler  = (*Driver)(nil)
	_ driver.Housed   = (*Driver)(nil)
	_ driver.Logger   = (*Driver)(nil)
	_ driver.Executor = (*Driver)(nil)
)

// Bounds of one call to the engine, unless the caller's context ends earlier.
const (
	quickCall = time.Minute      // look-ups, and calls that only change the engine's records
	slowCall  = 5 * time.Minute  // create, start and remove, on a busy machine
	loadCall  = 15 * time.Minute // for a large image
)

// Driver runs the containers of one node.
type Driver struct {
	*connection
	images *imageStore
	logs   *logReader
	starts semaphore // for calls that create or start a container
	copies semaphore // for calls that copy a container's files, so that they never delay a start

	creating   sync.Map // creates that the engine has not answered: a chan error by instance, closed by the answer
	leaving    sync.Map // containers being removed: ids by instance
	discarding sync.Map // anonymous volumes of containers being deleted: an []ownVolume by instance
	networks   networks
	ports      netplugin.Hook
	hooking    hooking
	reserved   atomic.Pointer[[]string] // see reservedPaths; nil until the engine is asked
	meter      cgroup.Meter
	freezer    cgroup.Freezer
	seen       observedEnds
	room       room
	spools     spoolBudget
}

// New makes the driver of a node. It does not call the engine.
func New(config Config) (*Driver, error) {
	if err := config.validate(); err != nil {
		return nil, err
	}
	engine, err := newEngineClient(config.Host)
	if err != nil {
		return nil, fmt.Errorf("container driver: %w: %w", cluster.ErrInvalid, err)
	}
	c := &connection{config: config, log: cmp.Or(config.Log, slog.New(slog.DiscardHandler)), engineClient: engine}
	d := &Driver{connection: c, images: newImageStore(c), logs: &logReader{connection: c}, networks: newNetworks()}
	d.ports = netplugin.HookOf(config.Cluster, config.Node)
	d.config.Parallel = cmp.Or(config.Parallel, DefaultParallel)
	d.starts = make(semaphore, d.config.Parallel)
	d.copies = make(semaphore, max(1, d.config.Parallel/2))
	if err := subpath.Collect(); err != nil {
		d.log.Warn("cannot remove the subpath mounts of a killed launcher", "error", err)
	}
	d.life, d.end = context.WithCancel(context.Background())
	return d, nil
}

// Close waits for calls whose callers left, and closes the connections. The containers stay.
func (d *Driver) Close() error {
	d.end()
	d.owned.Wait()
	return d.engine().Close()
}

// semaphore bounds the number of parallel calls.
type semaphore chan struct{}

func (s semaphore) enter(ctx context.Context) (leave func(), err error) {
	select {
	case s <- struct{}{}:
		return func() { <-s }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Config says which node's containers a Driver runs and on which engine.
type Config struct {
	Cluster string // name of the cluster, for the label ciao
	Node    string // id of the node
	// address of the engine; default DOCKER_HOST, else unix:///var/run/docker.sock
	Host string
	// how many containers the engine creates and starts at a time; 0 is DefaultParallel
	Parallel int
	Log      *slog.Logger // nil logs nothing
	// PulledFile, if set, keeps the list of pulled images for CollectImages across restarts.
	PulledFile string
	// Reserved are ciao's own files and directories, which no granted directory may overlap.
	Reserved []string
	// WrapPull, if set, is called for each pull from a registry, and calls pull to carry it out.
	WrapPull func(ctx context.Context, reference string, pull func(context.Context) error) error
}

// DefaultParallel is how many containers the engine creates and starts at a time. More only make
// each slower.
const DefaultParallel = 8

func (c Config) validate() error {
	var problems cluster.Problems
	if !cluster.ValidName(c.Cluster) {
		problems.Add("cluster", "%q is not a cluster name; use lower-case letters, digits and hyphens", c.Cluster)
	}
	if c.Node == "" {
		problems.Add("node", "the id of the node is missing")
	}
	if c.Parallel < 0 {
		problems.Add("parallel", "must not be negative")
	}
	return cluster.Wrap(problems.Err(), "container driver")
}
