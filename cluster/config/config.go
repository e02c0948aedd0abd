// Package config reads the files that people write: the cluster file of the daemons, and workloads.
// It reports all problems at once, each with its line and column, and a file that it returns is
// complete and valid. Start reading at [Load] and [ParseManifest].
package config

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
)

// Version is the version of the cluster file that this program reads.
const Version = "ciao/v1"

// Ports of the daemons (reference: ciao's own).
const (
	SSNTPPort = 8888
	APIPort   = 8889
)

// MaxFile bounds what is read of any file, in bytes.
const MaxFile = 1 << 20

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
	// first-fit fills one node after the other, spread uses all evenly
	Placement string `yaml:"placement"`
	Metrics   string `yaml:"metrics"` // address of /metrics over HTTP; empty disables it
}

// How the scheduler chooses among the nodes that can take an instance; see package placement.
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
	// the instances of a silent node are missing after this time
	NodeGrace cluster.Duration `yaml:"node_grace"`
	// an instance that fits on no node fails after this time
	Queue    cluster.Duration `yaml:"queue"`
	MaxImage int64            `yaml:"max_image_mib"` // largest uploaded image, in MiB
}

// Store says where the state is kept: in the embedded server, or in an external etcd cluster.
type Store struct {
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
	Kinds     []string  `yaml:"kinds,omitempty"`
	Docker    string    `yaml:"docker"` // address of the Docker Engine
	Processes Processes `yaml:"processes,omitempty"`
	// 0 is twice the number of processors, at least 8
	MaxParallelStarts int `yaml:"max_parallel_starts"`
	// Deprecated: Accepted and ignored. MaxParallelStarts bounds the starts.
	MinParallelStarts int `yaml:"min_parallel_starts"`
	// memory that instances do not get
	ReserveMemoryMiB int64            `yaml:"reserve_memory_mib"`
	Statistics       cluster.Duration `yaml:"statistics"` // period of samples
	// a guest that has not asked for its address by then is reported
	GuestGrace cluster.Duration `yaml:"guest_grace"`
	// most MiB of unused images that are kept
	ImageCacheMiB int64 `yaml:"image_cache_mib"`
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
	// the node has an address of its own, and the launcher connects from the node's namespace, so
	// that nodes on one machine meet only on the underlay
	Isolated bool `yaml:"isolated"`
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
}

// Ceph is a Ceph cluster in which the disks of volumes are kept.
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

// Load reads the cluster file.
func Load(name string) (Cluster, error) { return load(name, Parse) }

// Parse reads a cluster file from memory; name is used in messages.
func Parse(name string, data []byte) (Cluster, error) { return parseCluster(name, data) }

// parseCluster is Parse, except that the optional keys may be missing.
func parseCluster(name string, data []byte, optional ...string) (Cluster, error) {
	document, err := parseOne(name, data)
	if err != nil {
		return Cluster{}, err
	}
	if err := checkVersion(name, document); err != nil {
		return Cluster{}, err
	}
	document.AllowComments() // a value that is commented out means the default
	var c Cluster
	places, err := document.Decode(&c)
	if err != nil {
		return Cluster{}, invalid(name, err)
	}
	written := c
	c.setDefaults()
	keepZeros(places, "", reflect.ValueOf(written), reflect.ValueOf(&c).Elem())
	problems := slices.DeleteFunc(c.validate(), func(problem cluster.FieldError) bool {
		_, written := places[problem.Path]
		return !written && slices.Contains(optional, problem.Path)
	})
	if err := problems.Err(); err != nil {
		return Cluster{}, locate(name, places, err)
	}
	return c, nil
}

// setDefaults fills in the defaults.
func (c *Cluster) setDefaults() {
	setDefault(&c.PKI.Directory, "/etc/ciao/pki")
	setDefault(&c.PKI.Revoked, filepath.Join(c.PKI.Directory, "revoked.pem"))
	setDefault(&c.TimeScale, 1)
	setDefault(&c.LogLevel, "info")
	usual := cluster.DefaultOvercommit()
	setDefault(&c.Scheduler.CPURatio, usual.CPU)
	setDefault(&c.Scheduler.MemoryRatio, usual.Memory)
	setDefault(&c.Scheduler.DiskRatio, usual.Disk)
	setDefault(&c.Scheduler.Placement, FirstFit)
	setDefault(&c.Scheduler.Listen, ":"+strconv.Itoa(SSNTPPort))
	setDefault(&c.Controller.Listen, ":"+strconv.Itoa(APIPort))
	setDefault(&c.Controller.Address, reachable(c.Controller.Listen))
	setDefault(&c.Scheduler.Directory, "/var/lib/ciao/scheduler")
	setDefault(&c.Controller.Directory, "/var/lib/ciao/controller")
	if len(c.Controller.Store.Endpoints) > 0 {
		setDefault(&c.Controller.Store.Prefix, "ciao/"+c.Name)
	}
	setDefault(&c.Controller.CNCIIdle, cluster.Duration(5*time.Minute))
	setDefault(&c.Controller.NodeGrace, cluster.Duration(30*time.Second))
	setDefault(&c.Controller.Queue, cluster.Duration(30*time.Second))
	setDefault(&c.Controller.MaxImage, 64<<10)
	setDefault(&c.Launcher.ImageCacheMiB, 20<<10)
	setDefault(&c.Launcher.Directory, "/var/lib/ciao/launcher")
	setDefault(&c.Launcher.Docker, "unix:///var/run/docker.sock")
	setDefault(&c.Launcher.ReserveMemoryMiB, 512)
	setDefault(&c.Launcher.Statistics, cluster.Duration(6*time.Second))
	setDefault(&c.Launcher.GuestGrace, cluster.Duration(2*time.Minute))
	if c.Storage.Ceph.Pool != "" {
		setDefault(&c.Storage.Ceph.Configuration, "/etc/ceph/ceph.conf")
		setDefault(&c.Storage.Ceph.User, "ciao")
		setDefault(&c.Storage.Ceph.Keyring, "/etc/ceph/ceph.client."+c.Storage.Ceph.User+".keyring")
	}
	setDefault(&c.Network.External, OwnAddress)
	c.Web.setDefaults()
	if len(c.Launcher.Roles) == 0 {
		c.Launcher.Roles = []string{string(cluster.Compute), string(cluster.Network)}
	}
}

// reachable returns a listening address if others can use it as it is, otherwise nothing.
func reachable(listen string) string {
	host, _, err := net.SplitHostPort(listen)
	if ip, _ := netip.ParseAddr(host); err != nil || host == "" || ip.IsUnspecified() {
		return ""
	}
	return listen
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (c *Cluster) validate() cluster.Problems {
	var problems cluster.Problems
	problems.AddIf(!cluster.ValidName(c.Name), "name", "%q is not a name; use lower-case letters, digits and hyphens", c.Name)
	problems.AddIf(c.TimeScale < 1 || c.TimeScale > 100, "time_scale", "must be from 1 to 100")
	c.validatePaths(&problems)
	c.validateAddresses(&problems)
	c.validateAmounts(&problems)
	c.Storage.Ceph.validate(&problems)
	problems.AddIf(c.Launcher.Hostname != "" && !cluster.ValidHostname(c.Launcher.Hostname),
		"launcher.hostname", "%q is not a host name; use at most 253 letters, digits, hyphens and dots", c.Launcher.Hostname)
	problems.AddLabels("launcher.labels", c.Launcher.Labels)
	c.Controller.Store.validate(&problems)
	c.Web.validate(&problems)
	for i, role := range c.Launcher.Roles {
		problems.AddIf(role != string(cluster.Compute) && role != string(cluster.Network), fmt.Sprintf("launcher.roles[%d]", i), "%q is not a role of a node; use compute or network", role)
	}
	c.Launcher.validateKinds(&problems)
	problems.AddIf(c.Scheduler.Placement != FirstFit && c.Scheduler.Placement != Spread,
		"scheduler.placement", "%q is not a placement policy; use first-fit or spread", c.Scheduler.Placement)
	switch c.LogLevel {
	case "debug", "info", "warn", "error":
	default:
		problems.Add("log_level", "%q is not a level; use debug, info, warn or error", c.LogLevel)
	}
	return problems
}

var cephName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$`)

func (c Ceph) validate(problems *cluster.Problems) {
	if c.Pool == "" {
		problems.AddIf(c != (Ceph{}), "storage.ceph.pool", "is missing: the pool for RBD images, which `ceph osd pool ls` lists")
		return
	}
	for field, value := range map[string]string{"pool": c.Pool, "namespace": c.Namespace, "user": c.User} {
		problems.AddIf(!cephName.MatchString(value) && (field != "namespace" || value != ""), "storage.ceph."+field, "%q must be letters, digits, hyphens, dots and underscores", value)
	}
	for field, value := range map[string]string{"configuration": c.Configuration, "keyring": c.Keyring} {
		problems.AddIf(!filepath.IsAbs(value), "storage.ceph."+field, "%q must be an absolute path", value)
	}
}

func (l Launcher) validateKinds(problems *cluster.Problems) {
	for i, kind := range l.Kinds {
		if !slices.Contains([]cluster.Kind{cluster.KindContainer, cluster.KindProcess, cluster.KindVM}, cluster.Kind(kind)) {
			problems.Add(fmt.Sprintf("launcher.kinds[%d]", i), "%q is not a kind of instances; use container, process or vm", kind)
		}
	}
	for i, path := range l.Processes.Paths {
		problems.AddIf(!filepath.IsAbs(path) || filepath.Clean(path) != path || path == "/",
			fmt.Sprintf("launcher.processes.paths[%d]", i), "%q must be the absolute path of a directory other than /", path)
	}
}

func (c *Cluster) validatePaths(problems *cluster.Problems) {
	for path, value := range map[string]string{
		"pki.directory":        c.PKI.Directory,
		"pki.revoked":          c.PKI.Revoked,
		"scheduler.directory":  c.Scheduler.Directory,
		"controller.directory": c.Controller.Directory,
		"launcher.directory":   c.Launcher.Directory,
	} {
		problems.AddIf(!filepath.IsAbs(value), path, "%q must be an absolute path", value)
	}
}

func (c *Cluster) validateAddresses(problems *cluster.Problems) {
	checkHostPort(problems, "scheduler.listen", c.Scheduler.Listen)
	checkHostPort(problems, "controller.listen", c.Controller.Listen)
	if c.Controller.Address != "" {
		checkHostPort(problems, "controller.address", c.Controller.Address)
	}
	for key, address := range map[string]string{"scheduler.metrics": c.Scheduler.Metrics, "launcher.metrics": c.Launcher.Metrics} {
		if address != "" {
			checkHostPort(problems, key, address)
		}
	}
	problems.AddIf(len(c.Scheduler.Addresses) == 0, "scheduler.addresses", "needs at least one address, such as 198.51.100.1:%d", SSNTPPort)
	for i, address := range c.Scheduler.Addresses {
		checkHostPort(problems, fmt.Sprintf("scheduler.addresses[%d]", i), address)
	}
	problems.AddIf(c.Network.Underlay == "" || len(c.Network.Underlay) > 15 || strings.ContainsAny(c.Network.Underlay, "/ "),
		"network.underlay", "%q is not the name of a network interface; `ip link` shows them", c.Network.Underlay)
	if _, err := netip.ParsePrefix(c.Network.Address); c.Network.Address != "" && err != nil {
		problems.Add("network.address", "%q is not an address with its prefix length, such as 198.51.100.2/24", c.Network.Address)
	}
	problems.AddIf(c.Network.External != OwnAddress && c.Network.External != SharedAddress,
		"network.external", "%q is not an egress mode; use own or shared", c.Network.External)
	problems.AddIf(c.Network.External == SharedAddress && c.Network.Isolated,
		"network.external", "shared needs the machine's own address, which an isolated node does not use; remove network.isolated")
	problems.AddIf(c.Network.MTU != 0 && (c.Network.MTU < MinMTU || c.Network.MTU > MaxMTU), "network.mtu", "must be from %d to %d", MinMTU, MaxMTU)
	for i, port := range c.Network.Open {
		number, protocol, _ := strings.Cut(port, "/")
		_, err := strconv.ParseUint(number, 10, 16)
		problems.AddIf(err != nil || number[0] == '0' || protocol != "tcp" && protocol != "udp",
			fmt.Sprintf("network.open[%d]", i), "%q is not a port with its protocol, such as 8890/udp", port)
	}
	checkPrefixes("network.blocked", c.Network.Blocked, problems)
	checkPrefixes("network.allowed", c.Network.Allowed, problems)
}

func checkPrefixes(key string, prefixes []string, problems *cluster.Problems) {
	for i, prefix := range prefixes {
		if _, err := netip.ParsePrefix(prefix); err != nil {
			problems.Add(fmt.Sprintf("%s[%d]", key, i), "%q is not a prefix, such as 10.0.0.0/8", prefix)
		}
	}
}

func (c *Cluster) validateAmounts(problems *cluster.Problems) {
	problems.AddIf(c.Scheduler.CPURatio < 0.1 || c.Scheduler.CPURatio > 1000, "scheduler.cpu_ratio", "must be from 0.1 to 1000")
	problems.AddIf(c.Scheduler.MemoryRatio < 0.1 || c.Scheduler.MemoryRatio > 16, "scheduler.memory_ratio", "must be from 0.1 to 16")
	problems.AddIf(c.Scheduler.DiskRatio < 0.1 || c.Scheduler.DiskRatio > 16, "scheduler.disk_ratio", "must be from 0.1 to 16")
	problems.AddIf(c.Launcher.MaxParallelStarts < 0 || c.Launcher.MaxParallelStarts > 1024, "launcher.max_parallel_starts", "must be from 0 to 1024")
	problems.AddIf(c.Controller.MaxImage < 1 || c.Controller.MaxImage > 16<<20, "controller.max_image_mib", "must be from 1 to %d", 16<<20)
	problems.AddIf(c.Launcher.ImageCacheMiB < 1, "launcher.image_cache_mib", "must be at least 1")
	problems.AddIf(c.Launcher.ReserveMemoryMiB < 0, "launcher.reserve_memory_mib", "must not be negative")
	for path, value := range map[string]cluster.Duration{
		"controller.cnci_idle":  c.Controller.CNCIIdle,
		"controller.node_grace": c.Controller.NodeGrace,
		"controller.queue":      c.Controller.Queue,
		"launcher.statistics":   c.Launcher.Statistics,
		"launcher.guest_grace":  c.Launcher.GuestGrace,
	} {
		problems.AddIf(value < cluster.Duration(100*time.Millisecond) || value > cluster.Duration(24*time.Hour), path, "must be from 100ms to 24h")
	}
}

func checkHostPort(problems *cluster.Problems, path, value string) {
	problems.AddIf(!validHostPort(value), path, "%q is not an address such as 198.51.100.1:%d", value, SSNTPPort)
}

func validHostPort(value string) bool {
	host, port, err := net.SplitHostPort(value)
	number, numberErr := strconv.ParseUint(port, 10, 16)
	return err == nil && numberErr == nil && number != 0 && !strings.ContainsAny(host, " /")
}

// Names of the daemons' certificates in the PKI directory.
const (
	ControllerCertificate = "controller"
	APICertificate        = "api"
	SchedulerCertificate  = "scheduler"
	LauncherCertificate   = "launcher"
)

// Format writes a cluster file that Parse reads back.
func Format(c Cluster) ([]byte, error) {
	data, err := yaml.Dump(c)
	if err != nil {
		return nil, fmt.Errorf("write the cluster file: %w", err)
	}
	return data, nil
}

// CertificateFile is a daemon's certificate in the PKI directory.
func (p PKI) CertificateFile(name string) string { return filepath.Join(p.Directory, name+".pem") }

// KeyFile is the key of CertificateFile.
func (p PKI) KeyFile(name string) string { return filepath.Join(p.Directory, name+"-key.pem") }

// AdminFile has the certificate and key with which root of the first machine is an operator. It is
// beside the directory.
func (p PKI) AdminFile() string { return filepath.Join(filepath.Dir(p.Directory), "admin.pem") }

// CAFile is the certificate of the authority that everybody in the cluster trusts.
func (p PKI) CAFile() string { return filepath.Join(p.Directory, "ca.pem") }

// CAKeyFile is the authority's key, which only the controller's machine has.
func (p PKI) CAKeyFile() string { return filepath.Join(p.Directory, "ca-key.pem") }

// StorageDirectory has a node's volumes.
func (l Launcher) StorageDirectory() string { return filepath.Join(l.Directory, "volumes") }

// OpenPortsFile lists the ports that the launcher has opened in firewalld.
func (l Launcher) OpenPortsFile() string { return filepath.Join(l.Directory, "open-ports.json") }

// WayOutFile has the machine's settings from before its CNCIs left by it.
func (l Launcher) WayOutFile() string { return filepath.Join(l.Directory, "way-out.json") }

// ImagesDirectory has the contents of uploaded images. Controllers that share an etcd cluster must
// share this directory as well.
func (c Controller) ImagesDirectory() string { return filepath.Join(c.Directory, "images") }

// TapSocket shows the frames that pass the scheduler.
func (s Scheduler) TapSocket() string { return filepath.Join(s.Directory, "tap.sock") }

// load opens a file and parses it.
func load[T any](name string, parse func(name string, data []byte) (T, error)) (parsed T, err error) {
	file, err := os.Open(name)
	if err != nil {
		return parsed, err
	}
	defer file.Close()
	return readAll(name, file, parse)
}

// readAll reads a document to its end, but at most MaxFile bytes, because a device has no end, and
// parses it.
func readAll[T any](name string, r io.Reader, parse func(name string, data []byte) (T, error)) (parsed T, err error) {
	data, err := io.ReadAll(io.LimitReader(r, MaxFile+1))
	switch {
	case errors.Is(err, syscall.EISDIR):
		return parsed, fmt.Errorf("%s: %w: it is a directory; name a file", name, cluster.ErrInvalid)
	case err != nil:
		return parsed, err
	case len(data) > MaxFile:
		return parsed, fmt.Errorf("%s: %w: a file of this kind has at most %d bytes", name, cluster.ErrTooLarge, MaxFile)
	}
	return parse(name, data)
}
