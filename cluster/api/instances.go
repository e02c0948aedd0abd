package api

import (
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Instance is one copy of a workload: running, stopped or still to be created.
type Instance struct {
	ID          string                 `json:"id" doc:"UUID"`
	Name        string                 `json:"name" doc:"host and DNS name, unique among the tenant's instances"`
	Tenant      string                 `json:"tenant" doc:"id of its owner"`
	Workload    string                 `json:"workload" doc:"name of its workload"`
	WorkloadID  string                 `json:"workload_id" doc:"id of its workload"`
	Kind        cluster.Kind           `json:"kind" doc:"vm, container or process"`
	State       cluster.State          `json:"state" doc:"lifecycle state"`
	Desired     cluster.Desired        `json:"desired" doc:"desired state: active, stopped or deleted"`
	Node        string                 `json:"node" doc:"id of its node, empty before it has one"`
	MAC         string                 `json:"mac"`
	Addresses   []netip.Addr           `json:"addresses" nullable:"false" doc:"addresses in its tenant's network"`
	ExternalIPs []netip.Addr           `json:"external_ips" nullable:"false" doc:"attached external IP addresses"`
	SSH         *Endpoint              `json:"ssh,omitempty" doc:"SSH endpoint outside its network, if any"`
	Ports       []PublishedPort        `json:"ports" nullable:"false" doc:"endpoints of its published ports"`
	Subnet      string                 `json:"subnet" doc:"id of its subnet"`
	Network     string                 `json:"network,omitempty" doc:"the named network that it was created in"`
	DNSName     string                 `json:"dns_name,omitempty" doc:"its DNS name, if that is not its name"`
	Outage      string                 `json:"outage,omitempty" doc:"why its subnet has no gateway or DNS after the death of a node"`
	Labels      map[string]string      `json:"labels" nullable:"false"`
	Created     time.Time              `json:"created"`
	Changed     time.Time              `json:"changed" doc:"when it entered its state"`
	Reason      string                 `json:"reason" doc:"human-readable reason for its state"`
	Summary     string                 `json:"summary,omitempty" doc:"what viewers see of the reason; it never quotes a program"`
	Cause       cluster.Cause          `json:"cause,omitempty" doc:"pull, login or start if its start has failed or is being retried; grant if its start waits for a granted directory or device; image if it waits for the image that was deployed; unreachable if it is active and does not answer on the network; engine if it is missing because the engine of its node does not answer"`
	Explanation string                 `json:"explanation" doc:"why it was placed on its node"`
	Refusals    []cluster.Refusal      `json:"refusals" nullable:"false" doc:"the last five nodes that failed to start it since the last start request, with their errors"`
	ExitCode    *int                   `json:"exit_code,omitempty" doc:"exit code, if it exited on its own"`
	Generation  uint64                 `json:"generation" doc:"number of starts"`
	Restarts    int                    `json:"restarts" doc:"number of automatic restarts since its last start"`
	Forgiven    int                    `json:"forgiven,omitempty" doc:"how many of those are no sign of crashing: they followed a reboot or exit code 0, or it has run steadily since"`
	Paths       *cluster.InstancePaths `json:"paths,omitempty"`
	VCPUs       float64                `json:"vcpus"`
	MemoryMiB   int64                  `json:"memory_mib"`
	Replaces    string                 `json:"replaces,omitempty" doc:"id of the instance that it replaces"`
	DiskMiB     int64                  `json:"disk_mib" doc:"disk space reserved on its node"`
	DiskMiBUsed int64                  `json:"disk_mib_used,omitempty" doc:"disk space that it takes outside its volumes, rounded up; absent until it is measured"`
	Progress    *Progress              `json:"progress,omitempty" doc:"how far its start has come, while it starts"`
	LocalData   string                 `json:"local_data,omitempty" doc:"data on its node that is on no volume: disk (a VM's root disk), image-volumes (VOLUME directories of a container's image) or unreported (its node has not said whether it has such directories)"`
	OnlyCopy    bool                   `json:"only_copy,omitempty" doc:"no volume has a copy of its local data, so deleting it discards that"`

	ImageDigest string `json:"image_digest,omitempty" doc:"container: the digest that its image's tag has resolved to, or the id of a local image"`

	Resize *Resize `json:"resize,omitempty" doc:"the last change of its size, if that is pending, was refused, or needs a restart"`

	Ready    bool                 `json:"ready" doc:"it runs and passes its health check"`
	Unready  string               `json:"unready,omitempty" doc:"why an active instance is not ready"`
	Health   cluster.HealthStatus `json:"health,omitempty" doc:"of an active instance that is checked: starting, passing, failing (not ready), or failed (twice as many failures as its retries)"`
	Service  string               `json:"service,omitempty" doc:"name of the service that it belongs to"`
	Revision uint64               `json:"revision,omitempty" doc:"the revision of that service that it runs"`
	Job      string               `json:"job,omitempty" doc:"name of the job that it belongs to"`
	Run      uint64               `json:"run,omitempty" doc:"number of that job's run"`

	Environment map[string]string `json:"environment,omitempty" doc:"the variables that it was created with, without the workload's; only in the response to a GET of one instance"`
	SSHKeys     []string          `json:"ssh_keys,omitempty" doc:"the SSH public keys that it was created with, without the workload's and the stored ones; only in the response to a GET of one instance"`
	SSHKeyNames []string          `json:"ssh_key_names,omitempty" doc:"the stored SSH keys that it was created with, as that request named them; only in the response to a GET of one instance"`
	Redacted    bool              `json:"redacted,omitempty" doc:"it has an environment or SSH keys, which are left out because the caller is a viewer"`

	SecurityGroups []string `json:"security_groups,omitempty" doc:"names of the security groups that it is a member of"`

	HostMounts []cluster.HostMount `json:"host_mounts,omitempty" doc:"the granted directories that it uses"`
	Devices    []cluster.Device    `json:"devices,omitempty" doc:"the granted devices that it uses"`

	Restore string `json:"restore,omitempty" doc:"id of the restore that it waits for before it starts"`
	Move    string `json:"move,omitempty" doc:"id of the unfinished move that takes it to another node"`

	KeptFor cluster.Duration `json:"kept_for,omitempty" doc:"how long its local data can be undeleted after a deletion, at most; missing if it cannot"`

	Attention *cluster.Concern `json:"attention,omitempty" doc:"why it needs attention; absent if it does not"`
}

// Why returns the instance's cause.
func (i Instance) Why() cluster.Cause { return i.Cause }

// Values of Instance.LocalData.
const (
	LocalDisk         = "disk"
	LocalImageVolumes = "image-volumes"
	LocalUnreported   = "unreported"
)

// Endpoint is a host and a port.
type Endpoint struct {
	Host string `json:"host"`
	Port int    `json:"port"`
	User string `json:"user,omitempty" doc:"login user, if the workload's cloud_init sets one (user: NAME); otherwise the image's default user applies"`
}

// PublishedPort is a port of an instance that can be reached from outside its network.
type PublishedPort struct {
	Host       string           `json:"host" doc:"the address of its CNCI or of an ingress node, or an external IP"`
	Published  int              `json:"published" doc:"the port of that address"`
	Port       int              `json:"port" doc:"the instance's port that it is forwarded to"`
	Protocol   cluster.Protocol `json:"protocol" doc:"tcp or udp"`
	PublicHost string           `json:"public_host,omitempty" doc:"if host is private: a public address of the same machine, where the port is open too"`
}

// CreateInstances creates instances of one workload.
type CreateInstances struct {
	Workload string            `json:"workload,omitempty" maxLength:"64" doc:"name or id; required without from"`
	From     string            `json:"from,omitempty" maxLength:"80" doc:"name or id of a snapshot or backup of an instance, in place of all other fields but name"`
	Count    int               `json:"count,omitempty" minimum:"1" maximum:"10000" default:"1" doc:"number of instances"`
	Name     string            `json:"name,omitempty" maxLength:"63" doc:"the name, or the prefix of the names NAME-1 to NAME-count; generated if empty"`
	Labels   map[string]string `json:"labels,omitempty" maxProperties:"64"`
	SSHKeys  []string          `json:"ssh_keys,omitempty" maxItems:"64" doc:"SSH public keys for a virtual machine, in addition to the workload's"`

	Environment map[string]string `json:"environment,omitempty" maxProperties:"2048" doc:"variables that extend or override the workload's environment"`

	SSHKeyNames []string `json:"ssh_key_names,omitempty" maxItems:"64" doc:"names or ids of the tenant's stored SSH keys to add"`

	Volumes []InstanceVolume `json:"volumes,omitempty" maxItems:"64" doc:"existing volumes to attach in addition to the workload's; for one instance only, unless they are shared"`

	Network string `json:"network,omitempty" maxLength:"63" doc:"a named network, isolated from the tenant's other instances; it is created with its first instance, and removed after its last"`
	DNSName string `json:"dns_name,omitempty" maxLength:"63" doc:"replaces the name in the subnet's DNS; instances that share it resolve to all their addresses"`
}

// LabelInstance changes some labels of an instance, and keeps the others.
type LabelInstance struct {
	Set    map[string]string `json:"set,omitempty" maxProperties:"64" doc:"labels to add or overwrite"`
	Remove []string          `json:"remove,omitempty" maxItems:"64" doc:"keys of labels to remove; one that it does not have is ignored"`
}

// SignalInstance sends a signal to the main process of a container.
type SignalInstance struct {
	Signal cluster.Signal `json:"signal" minLength:"1" maxLength:"32" doc:"a name such as SIGHUP or HUP, or a number"`
}

// ExecDetached starts a command in a container, without input or output.
type ExecDetached struct {
	Command     []string `json:"command" doc:"the program and its arguments"`
	User        string   `json:"user,omitempty" doc:"run as NAME, UID, NAME:GROUP or UID:GID"`
	Directory   string   `json:"directory,omitempty" doc:"absolute path of the working directory"`
	Environment []string `json:"environment,omitempty" doc:"NAME=VALUE; added to the instance's"`
}

// InstanceUsage is what an active instance uses, by its node's last sample.
type InstanceUsage struct {
	ID            string    `json:"id" doc:"refers to the instance"`
	Name          string    `json:"name"`
	Tenant        string    `json:"tenant"`
	Node          string    `json:"node"`
	VCPUs         float64   `json:"vcpus" doc:"requested amount"`
	VCPUsUsed     float64   `json:"vcpus_used" doc:"usage since the previous sample; -1 if unknown"`
	MemoryMiB     int64     `json:"memory_mib" doc:"requested amount"`
	MemoryMiBUsed int64     `json:"memory_mib_used" doc:"-1 if unknown"`
	DiskMiBUsed   int64     `json:"disk_mib_used" doc:"-1 if unknown"`
	Pids          int64     `json:"pids" doc:"processes and threads; -1 if unknown"`
	Time          time.Time `json:"time" doc:"time of the sample"`
}

// Hidden replaces the part of an instance's reason, or of an event, that viewers may not read.
const Hidden = "(details hidden from viewers)"

// Deleted answers a request that deletes several things.
type Deleted struct {
	Count int `json:"count" doc:"number of instances that are being deleted"`
}
