package launcher

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/data/move/movehost"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher/mesh"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
)

// Config configures a launcher. Link, Directory, Drivers and Network are required.
type Config struct {
	// Link connects to the rest of the cluster. The node's id and roles are those of its
	// certificate.
	Link *Link
	// Directory holds everything that the node's instances own. Only one launcher at a time can use
	// it.
	Directory string
	// Drivers run the instances, one for each kind.
	Drivers []driver.Driver
	// Network keeps the node's network as wanted.
	Network network.NodeNetwork
	// Watch, if not nil, runs once the network is set up and tells its condition until ctx ends.
	// The node is not ready before the first one, nor while that has a problem.
	Watch func(ctx context.Context, tell func(network.Condition))
	// Mesh keeps the links to the other machines; nil on a node that is not a machine. The launcher
	// runs it. Disturbed, which may be nil, tells it of changes by other programs.
	Mesh      *mesh.Keeper
	Disturbed <-chan struct{}
	// Tunnels are tested at a bounded rate; nil tests none.
	Tunnels network.Tunnels
	// ProbeDisk tests the disk of Directory every few seconds; nil does not. See [ProbeDisk].
	ProbeDisk func(directory string) error
	// Streams reaches controllers for logs and commands; nil disables them.
	Streams StreamDialer
	// Images fetches uploaded images; nil refuses instances that start from them.
	Images ImageCache
	// Secrets fetches the values of an instance's secrets, by name, from a controller (host:port).
	// An error of class cluster.ErrUnavailable or cluster.ErrTimeout is retried without limit. nil
	// refuses instances that have secrets.
	Secrets func(ctx context.Context, controller, instance string) (map[string][]byte, error)
	// SecretStore keeps the values. nil discards them, which suits only simulated drivers.
	SecretStore *SecretStore
	// Login fetches the credentials for pulling an instance's image from a controller; they are nil
	// if the tenant has none. A nil function makes all pulls anonymous.
	Login func(ctx context.Context, controller, instance, registry string) (*cluster.Credentials, error)
	// Controllers is called whenever the leader sends the controllers' addresses and the machine's
	// task. Later frames wait for it. nil ignores them.
	Controllers func(payload.Controllers)
	// Rotate is called when the machine should take a step in replacing the CA. It must not wait,
	// and may be nil.
	Rotate func()
	// Revocations takes lists of revoked certificates; nil ignores them.
	Revocations Revocations
	// Storage keeps the node's own volumes; nil if the node has none.
	Storage storage.Driver
	// Trash deletes data, and keeps it for a while. It belongs to Storage; nil erases at once.
	Trash *trash.Trash
	// Ceph keeps volumes in Ceph; nil if the node does not reach it. It must also be a
	// storage.Fencer if other nodes can have the same volumes.
	Ceph storage.Driver
	// Worker runs tasks on tenants' data; nil refuses them.
	Worker Worker
	// Restored holds the own data that the worker has restored for instances. It may be nil.
	Restored Restored
	// Mover takes instances and their data to other nodes, and receives them; nil refuses moves.
	Mover movehost.Mover
	// Space needs Storage; nil measures nothing.
	Space *SpaceConfig
	// Ingress runs the node's ingress proxy; nil if the node cannot.
	Ingress Ingress

	Hostname string            // default os.Hostname
	Version  string            // of the program, for people
	Labels   map[string]string // that workloads may require of the node; fixed after New
	// Architecture defaults to this program's. Only simulated nodes have another.
	Architecture cluster.Architecture
	// Capacity is what the node offers; each zero amount is read from the machine.
	Capacity cluster.Resources
	// ReserveMemoryMiB is subtracted from the machine's memory for the node's own needs.
	ReserveMemoryMiB int64
	// Overcommit must be the scheduler's own; default cluster.DefaultOvercommit.
	Overcommit cluster.Overcommit
	// MaxParallelStarts bounds how many instances are created and started at one time. Default
	// DefaultMaxParallelStarts. On a node with several tenants, each gets at most half of that.
	MaxParallelStarts int
	// Boot identifies the machine's present boot; default the kernel's. Instances that ran in
	// another boot and did not exit are started again.
	Boot string
	// Statistics is the period of samples; default 6 s.
	Statistics time.Duration
	// Machine returns the node's load, CPU, memory and disk statistics; default: read the host's.
	Machine func() cluster.NodeStatistics
	// GuestGrace is how long the guest of a virtual machine may run without asking for its address
	// before the instance's reason says so; default 2 min.
	GuestGrace time.Duration
	// TimeScale multiplies every deadline; default 1.
	TimeScale float64
	Logger    *slog.Logger // nil logs nothing
}

// InstancesDirectory is where a launcher keeps its instances, each in a directory named by its id.
func InstancesDirectory(directory string) string { return filepath.Join(directory, "instances") }

// DefaultMaxParallelStarts is twice the number of processors, at least 8.
func DefaultMaxParallelStarts() int { return max(8, 2*runtime.NumCPU()) }

func (c Config) withDefaults() Config {
	c.Overcommit = cmp.Or(c.Overcommit, cluster.DefaultOvercommit())
	c.MaxParallelStarts = cmp.Or(c.MaxParallelStarts, DefaultMaxParallelStarts())
	c.Statistics = cmp.Or(c.Statistics, 6*time.Second)
	if directory := c.Directory; c.Machine == nil {
		c.Machine = func() cluster.NodeStatistics { return sampleMachine(directory) }
	}
	c.GuestGrace = cmp.Or(c.GuestGrace, 2*time.Minute)
	c.TimeScale = cmp.Or(c.TimeScale, 1)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

func (c Config) validate() error {
	var problems cluster.Problems
	if c.Link == nil {
		problems.Add("Link", "is missing")
	}
	if c.Network == nil {
		problems.Add("Network", "is missing")
	}
	if !filepath.IsAbs(c.Directory) {
		problems.Add("Directory", "%q must be an absolute path", c.Directory)
	}
	if len(c.Drivers) == 0 {
		problems.Add("Drivers", "needs at least one")
	}
	for i, d := range c.Drivers {
		if slices.ContainsFunc(c.Drivers[:i], func(o driver.Driver) bool { return o.Kind() == d.Kind() }) {
			problems.Add("Drivers", "has two drivers of kind %s", d.Kind())
		}
	}
	return cluster.Wrap(problems.Err(), "launcher")
}

// scaled multiplies a deadline by the time scale.
func (c Config) scaled(d time.Duration) time.Duration {
	return time.Duration(c.TimeScale * float64(d))
}

// Revocations is the node's list of revoked certificates.
type Revocations interface {
	// Take puts a newer list (DER) into force.
	Take(list []byte) error
}
