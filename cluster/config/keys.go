package config

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Cluster is the cluster file.
type Cluster struct {
	APIVersion string     `yaml:"api_version"`
	Name       string     `yaml:"name"` // begins the names of everything that is made on a machine
	PKI        PKI        `yaml:"pki"`
	Scheduler  Scheduler  `yaml:"scheduler"`
	Controller Controller `yaml:"controller"`
	Launcher   Launcher   `yaml:"launcher"`
	Network    Network    `yaml:"network"`
	Storage    Storage    `yaml:"storage,omitempty"`
	CNCI       CNCI       `yaml:"cnci"`
	Web        Web        `yaml:"web,omitempty"`
	Ingress    Ingress    `yaml:"ingress,omitempty"`
	Edge       Edge       `yaml:"edge,omitempty"`
	// multiplies every deadline; 1 on ordinary machines, more on emulated ones
	TimeScale float64 `yaml:"time_scale"`
	LogLevel  string  `yaml:"log_level"` // debug, info, warn or error
}

// PKI says where certificates and keys are.
type PKI struct {
	Directory string `yaml:"directory"` // has ca.pem, and NAME.pem and NAME-key.pem for each daemon
	// list of revoked certificates, which may be missing; default revoked.pem in the directory
	Revoked string `yaml:"revoked"`
}

// Scheduler configures the scheduler and how it is reached.
type Scheduler struct {
	Listen      string   `yaml:"listen"`
	Directory   string   `yaml:"directory"`    // of the socket for `ciao ssntp tap`
	Addresses   []string `yaml:"addresses"`    // at which clients connect, in order of preference
	CPURatio    float64  `yaml:"cpu_ratio"`    // vCPUs that may be promised for each processor
	MemoryRatio float64  `yaml:"memory_ratio"` // memory that may be promised for each byte
	DiskRatio   float64  `yaml:"disk_ratio"`   // disk that may be promised for each byte
	// a cluster.PlacementPolicy, for workloads that name none
	Placement string `yaml:"placement"`
	Metrics   string `yaml:"metrics"` // address of /metrics over HTTP; empty disables it
	// listen only while this machine's controller leads; `ciao promote node` sets it
	Standby bool `yaml:"standby,omitempty"`
}

// The placement policies of the first release. [cluster.PlacementPolicies] lists all.
const (
	FirstFit = "first-fit" // the default
	Spread   = "spread"
)

// Controller configures the controller and its API.
type Controller struct {
	Listen string `yaml:"listen"`
	// at which nodes reach the API for logs and commands; default listen, if that has a host
	Address   string `yaml:"address"`
	Directory string `yaml:"directory"` // of the embedded store
	Store     Store  `yaml:"store"`
	// a CNCI without instances is removed after this time
	CNCIIdle cluster.Duration `yaml:"cnci_idle"`
	// how long deleted data is kept, so that it can be undeleted; see KeepsDeleted
	KeepDeleted *cluster.Duration `yaml:"keep_deleted,omitempty"`
	// the instances of a silent node are missing after this time
	NodeGrace cluster.Duration `yaml:"node_grace"`
	// an instance that fits on no node fails after this time
	Queue    cluster.Duration `yaml:"queue"`
	MaxImage int64            `yaml:"max_image_mib"` // largest uploaded image, in MiB
}

// Store says where the state is kept: in the embedded server, in an etcd cluster, or in memory.
type Store struct {
	// keep the state in memory; a restart of the controller then deletes all instances
	Memory bool `yaml:"memory,omitempty"`
	// for the embedded servers of other controllers; `ciao promote node` sets it
	Listen string `yaml:"listen,omitempty"`
	// of an etcd cluster, such as https://10.0.0.1:2379; none means the embedded server
	Endpoints []string `yaml:"endpoints"`
	// of all keys; clusters that share an etcd need different ones
	Prefix string `yaml:"prefix"`
	// file with the authority of etcd's certificates; default the system's authorities
	CA string `yaml:"ca"`
	// file with the controller's certificate for etcd; empty is none
	Certificate string `yaml:"certificate"`
	Key         string `yaml:"key"` // file with its key
}

// Launcher configures a node.
type Launcher struct {
	Directory string `yaml:"directory"`
	// default the machine's; nodes on one machine need different ones
	Hostname string   `yaml:"hostname"`
	Roles    []string `yaml:"roles"`
	// that workloads may require of the node, such as zone: a
	Labels map[string]string `yaml:"labels,omitempty"`
	// kinds of tenants' instances that the node runs; default all that it can
	Kinds  []string `yaml:"kinds,omitempty"`
	Docker string   `yaml:"docker"` // address of the Docker Engine
	// path of its network namespace, if that is not the launcher's
	DockerNetns string    `yaml:"docker_netns,omitempty"`
	Processes   Processes `yaml:"processes,omitempty"`
	// 0 is twice the number of processors, at least 8
	MaxParallelStarts int `yaml:"max_parallel_starts"`
	// Deprecated: Accepted and ignored. MaxParallelStarts bounds the starts.
	MinParallelStarts int `yaml:"min_parallel_starts"`
	// memory that instances do not get
	ReserveMemoryMiB int64            `yaml:"reserve_memory_mib"`
	Statistics       cluster.Duration `yaml:"statistics"` // period of samples
	// a guest that has not asked for its address by then is reported
	GuestGrace cluster.Duration `yaml:"guest_grace"`
	// the CPU that virtual machines get on x86-64 nodes; empty is host, the node's own
	CPUModel string `yaml:"cpu_model,omitempty"`
	// most MiB of unused images that are kept
	ImageCacheMiB int64 `yaml:"image_cache_mib"`
	// TCP port on which the node receives moves
	MovePort int `yaml:"move_port,omitempty"`
	// default limit of each move from the node, in MiB per second; 0 is none
	MoveBandwidthMiB int64 `yaml:"move_bandwidth_mib,omitempty"`
	// address of /metrics over HTTP; empty disables it
	Metrics string `yaml:"metrics,omitempty"`
}

// Processes says what instances of kind process may use of the node.
type Processes struct {
	// directories that processes without an image may read, in addition to /usr
	Paths []string `yaml:"paths,omitempty"`
}

// Network says how a node is connected to the underlay.
type Network struct {
	Underlay string `yaml:"underlay"` // the machine's link to the other machines
	Address  string `yaml:"address"`  // of the node, with its prefix length; empty is the link's
	// IPv4 address at which other machines and users reach this one through 1:1 NAT
	PublicAddress string `yaml:"public_address,omitempty"`
	// how tenants' subnets leave: OwnAddress or SharedAddress
	External string `yaml:"external"`
	// of the underlay, the same on all machines; zero is that of each machine's link
	MTU int `yaml:"mtu,omitempty"`
	// ports that the launcher keeps open on Underlay in the machine's firewall, such as 8890/udp
	Open []string `yaml:"open,omitempty"`
	// destinations that tenants must not reach, in addition to the underlay
	Blocked []string `yaml:"blocked"`
	// private ranges that tenants may reach although Underlay is a point-to-point link
	Allowed []string `yaml:"allowed,omitempty"`
	// URL of the proxy for HTTPS to servers outside the cluster; it may contain a password
	Proxy string `yaml:"proxy,omitempty"`
	// domains, addresses and prefixes that are reached without Proxy
	NoProxy []string `yaml:"no_proxy,omitempty"`
	// the node has an address of its own, and the launcher connects from the node's namespace, so
	// that nodes on one machine meet only on the underlay
	Isolated bool `yaml:"isolated"`
}

// Public returns PublicAddress, which is invalid if there is none.
func (n Network) Public() netip.Addr {
	address, _ := netip.ParseAddr(n.PublicAddress) // it has been validated
	return address
}

// Bounds of Network.MTU. IPv6 needs 1280 bytes (RFC 8200), and tunnels take 50.
const (
	MinMTU = 1330
	MaxMTU = 65535
)

// Ways out of a subnet.
const (
	OwnAddress    = "own"    // its CNCI has an address of its own on the underlay
	SharedAddress = "shared" // by the address of its CNCI's machine
)

// Storage says where volumes are kept, in addition to the nodes.
type Storage struct {
	Ceph Ceph `yaml:"ceph,omitempty"`
	// the default storage of new volumes of containers and processes; empty is local
	Filesystems cluster.Storage `yaml:"filesystems,omitempty"`
}

// Ceph is a Ceph cluster in which volumes are kept.
type Ceph struct {
	Pool          string `yaml:"pool"`          // of RBD; empty means no Ceph
	Namespace     string `yaml:"namespace"`     // in the pool; empty is the default one
	Configuration string `yaml:"configuration"` // file that everybody on a node can read
	User          string `yaml:"user"`          // without the leading "client."
	Keyring       string `yaml:"keyring"`       // file on nodes with the user's key
}

// Disks says where new disks are kept.
func (s Storage) Disks() cluster.Storage {
	if s.Ceph.Pool != "" {
		return cluster.StorageCeph
	}
	return cluster.StorageLocal
}

// CNCI configures the agent of one CNCI. The launcher writes this part.
type CNCI struct {
	Instance    string `yaml:"instance"` // its id
	Directory   string `yaml:"directory"`
	Certificate string `yaml:"certificate"`
	Key         string `yaml:"key"`
}

// KeepsDeleted is how long deleted data is kept; zero erases it at once.
func (c Controller) KeepsDeleted() time.Duration {
	if c.KeepDeleted == nil {
		return cluster.DefaultKeepDeleted
	}
	return time.Duration(*c.KeepDeleted)
}
