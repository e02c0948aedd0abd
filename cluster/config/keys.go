package config

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Cluster is the cluster file.
type Cluster struct {
	// the version of this format, `ciao/v1`; required
	APIVersion string `yaml:"api_version"`
	// the cluster's name, which labels everything that it creates on a machine: lower-case letters,
	// digits and hyphens; required
	Name string `yaml:"name"`
	// where certificates and keys are stored
	PKI PKI `yaml:"pki"`
	// the scheduler, and how the other daemons reach it
	Scheduler Scheduler `yaml:"scheduler"`
	// the controller, its API and its store
	Controller Controller `yaml:"controller"`
	// the node that runs instances on this machine
	Launcher Launcher `yaml:"launcher"`
	// how the node connects to other machines and to the internet
	Network Network `yaml:"network"`
	// where volumes are stored
	Storage Storage `yaml:"storage,omitempty"`
	// the agent of one CNCI; the launcher writes this section
	CNCI CNCI `yaml:"cnci"`
	// the web UI that users log in to
	Web Web `yaml:"web,omitempty"`
	// the settings of the HTTPS ingress that the API cannot change
	Ingress Ingress `yaml:"ingress,omitempty"`
	// membership of an edge; `ciao edge create` and `ciao edge join` write this section
	Edge Edge `yaml:"edge,omitempty"`
	// multiplies the daemons' main timeouts, by up to 100 for emulated machines; 1 by default
	TimeScale float64 `yaml:"time_scale"`
	// `debug`, `info`, `warn` or `error`; info by default
	LogLevel string `yaml:"log_level"`
}

// PKI says where certificates and keys are.
type PKI struct {
	// contains `ca.pem`, and `NAME.pem` and `NAME-key.pem` for each daemon; /etc/ciao/pki by
	// default
	Directory string `yaml:"directory"`
	// the certificate revocation list, which need not exist; `revoked.pem` in `pki.directory` by
	// default
	Revoked string `yaml:"revoked"`
}

// Scheduler configures the scheduler and how it is reached.
type Scheduler struct {
	// address of the SSNTP server; :8888 by default
	Listen string `yaml:"listen"`
	// contains the sockets of `ciao ssntp tap` and `scheduler.standby`; /var/lib/ciao/scheduler by
	// default
	Directory string `yaml:"directory"`
	// HOST:PORT addresses that the other daemons connect to, in order of preference. They first try
	// the addresses that the machine has learned from the cluster (`controllers.json` in
	// `pki.directory`); required
	Addresses []string `yaml:"addresses"`
	// CPU overcommit: vCPUs allocated per CPU of a node, 0.1 to 1000. Nodes enforce it too, so it
	// must be the same on all machines; 16 by default
	CPURatio float64 `yaml:"cpu_ratio"`
	// memory overcommit, 0.1 to 16. Above 1, instances are killed if all of them use their full
	// allocation; 1 by default
	MemoryRatio float64 `yaml:"memory_ratio"`
	// disk overcommit, 0.1 to 16, applied to the `disk_mib` of workloads (volumes and VM base
	// images are not counted). Disks are thinly provisioned, so instances can fill the node if they
	// write more than it has; 2 by default
	DiskRatio float64 `yaml:"disk_ratio"`
	// placement policy for workloads that name none: `first-fit`, `round-robin`, `spread`, `pack`
	// or `e-pvm`; first-fit by default
	Placement string `yaml:"placement"`
	// address at which the scheduler serves `/metrics` over plain HTTP without authentication, such
	// as `10.0.0.1:8891`; empty disables it
	Metrics string `yaml:"metrics"`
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
	// address of the API; :8889 by default
	Listen string `yaml:"listen"`
	// the address at which nodes reach the API, which logs, `exec` and uploaded images need; by
	// default `controller.listen`, if that has a host
	Address string `yaml:"address"`
	// data directory of the embedded store; /var/lib/ciao/controller by default
	Directory string `yaml:"directory"`
	// where the cluster's state is stored: in the embedded store, in etcd or in memory
	Store Store `yaml:"store"`
	// a CNCI without instances is removed after this time; 5m by default
	CNCIIdle cluster.Duration `yaml:"cnci_idle"`
	// how long deleted data can be undeleted; `0` erases it at once; 24h by default
	//
	// Use [Controller.KeepsDeleted] to read it.
	KeepDeleted *cluster.Duration `yaml:"keep_deleted,omitempty"`
	// the instances of an unreachable node become `missing` after this time; up to a third of it
	// passes before a silent node is noticed; 30s by default
	NodeGrace cluster.Duration `yaml:"node_grace"`
	// an instance that fits on no node fails after this time; 30s by default
	Queue cluster.Duration `yaml:"queue"`
	// maximum size of an uploaded image, in MiB; 65536 by default
	MaxImage int64 `yaml:"max_image_mib"`
}

// Store says where the state is kept: in the embedded server, in an etcd cluster, or in memory.
type Store struct {
	// keep the state in memory; a restart of the controller then deletes all instances
	Memory bool `yaml:"memory,omitempty"`
	// address at which the embedded store listens for the other controllers, such as `:8896`; `ciao
	// promote node` sets it
	Listen string `yaml:"listen,omitempty"`
	// endpoints of an external etcd cluster, such as `[https://10.0.0.1:2379]`; empty uses the
	// embedded store
	Endpoints []string `yaml:"endpoints"`
	// key prefix in an external etcd; clusters that share one need different prefixes; `ciao/` and
	// the cluster's name by default
	Prefix string `yaml:"prefix"`
	// CA certificate file for etcd; the system's CAs by default
	CA string `yaml:"ca"`
	// client certificate file for etcd
	Certificate string `yaml:"certificate"`
	// client key file for etcd
	Key string `yaml:"key"`
}

// Launcher configures a node.
type Launcher struct {
	// data directory of the node's instances; the size of its file system is the node's disk
	// capacity; /var/lib/ciao/launcher by default
	Directory string `yaml:"directory"`
	// the node's name, which must differ between nodes on one machine; the machine's name by
	// default
	Hostname string `yaml:"hostname"`
	// the node's roles, limited to those in its certificate; `[compute, network]` by default
	Roles []string `yaml:"roles"`
	// labels that workloads may require, such as `{zone: a}`; `ciao list nodes --label zone=a`
	// lists the nodes that have one
	Labels map[string]string `yaml:"labels,omitempty"`
	// kinds of instances that the node runs: `container`, `process`, `vm`. The launcher refuses to
	// start if a listed kind is not supported; all supported kinds by default
	Kinds []string `yaml:"kinds,omitempty"`
	// address of the Docker Engine; unix:///var/run/docker.sock by default
	Docker string `yaml:"docker"`
	// path of the engine's network namespace, for test hosts that share one engine. Processes
	// cannot start on such a node; the launcher's namespace by default
	DockerNetns string `yaml:"docker_netns,omitempty"`
	// what instances of the kind `process` may use on the node
	Processes Processes `yaml:"processes,omitempty"`
	// maximum number of instances that the node starts concurrently, up to 1024. If the node has
	// several tenants, each gets at most half; by default twice the number of CPUs, and at least 8
	MaxParallelStarts int `yaml:"max_parallel_starts"`
	// accepted and ignored; see `launcher.max_parallel_starts`
	//
	// Deprecated: MaxParallelStarts bounds the starts.
	MinParallelStarts int `yaml:"min_parallel_starts"`
	// memory reserved for the host, in MiB; 512 by default
	ReserveMemoryMiB int64 `yaml:"reserve_memory_mib"`
	// interval between usage samples. In a cluster of more than 1,500 nodes it is at least 12 s;
	// this minimum grows by 6 s for each further 1,500 nodes, up to 30 s. A node notices a full
	// engine disk or a silent guest only when it samples; 6s by default
	Statistics cluster.Duration `yaml:"statistics"`
	// a VM is reported as impaired if it has not requested its IP address after this time,
	// multiplied by `time_scale`; 2m by default
	GuestGrace cluster.Duration `yaml:"guest_grace"`
	// the CPU that VMs get at their next start: `host`, `x86-64-v2`, `x86-64-v2-AES`, `x86-64-v3`,
	// `x86-64-v4` or a model of QEMU. arm64 nodes ignore it; host by default
	CPUModel string `yaml:"cpu_model,omitempty"`
	// maximum size of the node's image cache, in MiB; images in use are never removed; 20480 by
	// default
	ImageCacheMiB int64 `yaml:"image_cache_mib"`
	// TCP port on which the node receives moves from other nodes; 8897 by default
	MovePort int `yaml:"move_port,omitempty"`
	// MiB per second that each move from this node may send, except during its pause; `--bandwidth`
	// overrides it; no limit by default
	MoveBandwidthMiB int64 `yaml:"move_bandwidth_mib,omitempty"`
	// like `scheduler.metrics`, but for the node, such as `10.0.0.2:8892`; it must differ between
	// nodes on one machine
	Metrics string `yaml:"metrics,omitempty"`
}

// Processes says what instances of kind process may use of the node.
type Processes struct {
	// directories that processes without an image may read, in addition to /usr
	Paths []string `yaml:"paths,omitempty"`
}

// Network says how a node is connected to the underlay.
type Network struct {
	// the network interface that connects to the other machines; VXLAN tunnels use its IPv4
	// address; required on nodes
	Underlay string `yaml:"underlay"`
	// the address to use on that interface, with its prefix length; the interface's first by
	// default
	Address string `yaml:"address"`
	// the IPv4 address that 1:1 NAT translates to that interface's first address
	PublicAddress string `yaml:"public_address,omitempty"`
	// the egress address of tenant subnets: with `own`, each CNCI leases an address from the
	// underlay's DHCP server; with `shared`, all use the machine's address. It must be the same on
	// all machines; own by default
	External string `yaml:"external"`
	// MTU of the underlay, at least 1330; instances get 50 less. It must be the same on all
	// machines; the interface's MTU by default
	MTU int `yaml:"mtu,omitempty"`
	// ports that the launcher keeps open on `network.underlay` in the machine's firewall, such as
	// `[8890/udp]`
	Open []string `yaml:"open,omitempty"`
	// prefixes that tenants must not reach, in addition to the underlay
	Blocked []string `yaml:"blocked"`
	// private prefixes that tenants may reach where private ranges are otherwise blocked: on an
	// edge member, or if `network.underlay` is a point-to-point link; `network.blocked` takes
	// precedence
	Allowed []string `yaml:"allowed,omitempty"`
	// proxy through which this machine reaches S3, webhooks, the ACME CA and the OIDC issuer, as
	// `http://[USER:PASSWORD@]HOST[:PORT]` or with `https`; the daemon's `HTTPS_PROXY` by default
	Proxy string `yaml:"proxy,omitempty"`
	// domains, addresses and prefixes that are reached without `network.proxy`, such as
	// `[corp.example, 10.0.0.0/8]`
	NoProxy []string `yaml:"no_proxy,omitempty"`
	// for nodes that share a machine: each gets its own underlay address (`network.address`, or by
	// DHCP), which its launcher connects from
	//
	// The launcher connects from the node's namespace, so that such nodes meet only on the
	// underlay.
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
	// a Ceph cluster that stores volumes
	Ceph Ceph `yaml:"ceph,omitempty"`
	// where new volumes of containers and processes go unless they ask for a storage: `local` or
	// `ceph`; local by default
	Filesystems cluster.Storage `yaml:"filesystems,omitempty"`
}

// Ceph is a Ceph cluster in which volumes are kept.
type Ceph struct {
	// RBD pool for volumes; empty disables Ceph
	Pool string `yaml:"pool"`
	// RBD namespace in the pool, which must exist
	Namespace string `yaml:"namespace"`
	// Ceph's configuration file on each node, which must be world-readable; /etc/ceph/ceph.conf by
	// default
	Configuration string `yaml:"configuration"`
	// Ceph user, without the `client.` prefix; ciao by default
	User string `yaml:"user"`
	// the user's keyring on each node, readable by root only; /etc/ceph/ceph.client.USER.keyring by
	// default
	Keyring string `yaml:"keyring"`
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
	// the CNCI's id
	Instance string `yaml:"instance"`
	// the CNCI's data directory
	Directory string `yaml:"directory"`
	// the CNCI's certificate file
	Certificate string `yaml:"certificate"`
	// the CNCI's key file
	Key string `yaml:"key"`
}

// KeepsDeleted is how long deleted data is kept; zero erases it at once.
func (c Controller) KeepsDeleted() time.Duration {
	if c.KeepDeleted == nil {
		return cluster.DefaultKeepDeleted
	}
	return time.Duration(*c.KeepDeleted)
}
