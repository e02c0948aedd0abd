package api

import (
	"encoding/json"
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Instance is one copy of a workload: running, stopped or still to be created.
type Instance struct {
	ID          string            `json:"id" doc:"UUID"`
	Name        string            `json:"name" doc:"host and DNS name, unique among the tenant's instances"`
	Tenant      string            `json:"tenant" doc:"id of its owner"`
	Workload    string            `json:"workload" doc:"name of its workload"`
	WorkloadID  string            `json:"workload_id" doc:"id of its workload"`
	Kind        cluster.Kind      `json:"kind" doc:"vm, container or process"`
	State       cluster.State     `json:"state" doc:"lifecycle state"`
	Desired     cluster.Desired   `json:"desired" doc:"desired state: active, stopped or deleted"`
	Node        string            `json:"node" doc:"id of its node, empty before it has one"`
	MAC         string            `json:"mac"`
	Addresses   []netip.Addr      `json:"addresses" nullable:"false" doc:"addresses in its tenant's network"`
	ExternalIPs []netip.Addr      `json:"external_ips" nullable:"false" doc:"attached external IP addresses"`
	SSH         *Endpoint         `json:"ssh,omitempty" doc:"SSH endpoint outside its network, if any"`
	Ports       []PublishedPort   `json:"ports" nullable:"false" doc:"endpoints of its published ports"`
	Subnet      string            `json:"subnet" doc:"id of its subnet"`
	Labels      map[string]string `json:"labels" nullable:"false"`
	Created     time.Time         `json:"created"`
	Changed     time.Time         `json:"changed" doc:"when it entered its state"`
	Reason      string            `json:"reason" doc:"human-readable reason for its state"`
	Explanation string            `json:"explanation" doc:"why it was placed on its node"`
	Refusals    []cluster.Refusal `json:"refusals" nullable:"false" doc:"the last five nodes that failed to start it since the last start request, with their errors"`
	ExitCode    *int              `json:"exit_code,omitempty" doc:"exit code, if it exited on its own"`
	Generation  uint64            `json:"generation" doc:"number of starts"`
	Restarts    int               `json:"restarts" doc:"number of automatic restarts since its last start"`
	VCPUs       float64           `json:"vcpus"`
	MemoryMiB   int64             `json:"memory_mib"`
	Replaces    string            `json:"replaces,omitempty" doc:"id of the instance that it replaces"`
	DiskMiB     int64             `json:"disk_mib" doc:"disk space reserved on its node"`
	Progress    *Progress         `json:"progress,omitempty" doc:"how far its start has come, while it starts"`
	LocalData   string            `json:"local_data,omitempty" doc:"data on its node that is on no volume: disk (a VM's root disk), image-volumes (VOLUME directories of a container's image) or unreported (its node has not said whether it has such directories)"`
}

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
	Host      string           `json:"host" doc:"the address of its CNCI, or an external IP"`
	Published int              `json:"published" doc:"the port of that address"`
	Port      int              `json:"port" doc:"the instance's port that it is forwarded to"`
	Protocol  cluster.Protocol `json:"protocol" doc:"tcp or udp"`
}

// PortSpec publishes a port of each instance of a workload.
type PortSpec struct {
	Port      int                 `json:"port" doc:"port that the instance listens on"`
	Protocol  cluster.Protocol    `json:"protocol,omitempty" doc:"tcp (the default) or udp"`
	Address   cluster.PortAddress `json:"address,omitempty" doc:"cnci (the default): the address of the CNCI of the instance's subnet; external-ip: its external IPs"`
	Published int                 `json:"published,omitempty" doc:"published port; on the CNCI 1 to 15999, for one instance per subnet; defaults to a free port on the CNCI, and to port on external IPs"`
	Last      int                 `json:"last,omitempty" doc:"last port of a range that starts at port (CNCI only); the published range starts at published, which defaults to port"`
}

// CreateInstances creates instances of one workload.
type CreateInstances struct {
	Workload string            `json:"workload" minLength:"1" maxLength:"64" doc:"name or id"`
	Count    int               `json:"count,omitempty" minimum:"1" maximum:"10000" default:"1" doc:"number of instances"`
	Name     string            `json:"name,omitempty" maxLength:"63" doc:"the name, or the prefix of the names NAME-1 to NAME-count; generated if empty"`
	Labels   map[string]string `json:"labels,omitempty" maxProperties:"64"`
	SSHKeys  []string          `json:"ssh_keys,omitempty" maxItems:"64" doc:"SSH public keys for a virtual machine, in addition to the workload's"`

	SSHKeyNames []string `json:"ssh_key_names,omitempty" maxItems:"64" doc:"names or ids of the tenant's stored SSH keys to add"`

	Volumes []InstanceVolume `json:"volumes,omitempty" maxItems:"16" doc:"existing volumes to attach in addition to the workload's; one instance only"`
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

// Workload is the recipe of instances.
type Workload struct {
	ID           string                `json:"id" doc:"UUID"`
	Name         string                `json:"name"`
	Tenant       string                `json:"tenant" doc:"its owner; empty for a public workload"`
	Visibility   cluster.Visibility    `json:"visibility" doc:"public or private"`
	Kind         cluster.Kind          `json:"kind"`
	Description  string                `json:"description"`
	Image        string                `json:"image"`
	Pull         cluster.PullPolicy    `json:"pull"`
	CloudInit    string                `json:"cloud_init" doc:"vm: user data, as cloud-init reads it"`
	SSHKeys      []string              `json:"ssh_keys" nullable:"false" doc:"vm: SSH public keys for the image's default user"`
	Firmware     cluster.Firmware      `json:"firmware" doc:"vm: bios or uefi"`
	Entrypoint   []string              `json:"entrypoint" nullable:"false" doc:"container: overrides the image's entrypoint"`
	Command      []string              `json:"command" nullable:"false"`
	Environment  map[string]string     `json:"environment" nullable:"false"`
	User         string                `json:"user" doc:"user of a container or process"`
	Directory    string                `json:"directory" doc:"working directory of a process"`
	Requirements Requirements          `json:"requirements"`
	Ports        []PortSpec            `json:"ports" nullable:"false" doc:"published ports"`
	Volumes      []VolumeSpec          `json:"volumes" nullable:"false"`
	Privileged   bool                  `json:"privileged"`
	Restart      cluster.RestartPolicy `json:"restart"`
	OnExit       cluster.ExitPolicy    `json:"on_exit" doc:"stay, restart-on-failure or restart: what happens when an instance exits on its own"`
	Drain        cluster.DrainOrder    `json:"drain" doc:"stop-first or start-first: what an instance does first when its node is evacuated"`
	StopGrace    string                `json:"stop_grace" doc:"a duration such as 10s"`
	Created      time.Time             `json:"created"`

	NewPrivileges bool `json:"new_privileges" doc:"allows programs in a container, such as sudo, to switch users"`

	Redacted bool `json:"redacted,omitempty" doc:"entrypoint, command, environment and cloud_init were left out, because the caller is a viewer"`

	cluster.Options
}

// Hidden replaces the part of an instance's reason, or of an event, that viewers may not read.
const Hidden = "(details hidden from viewers)"

// Requirements are what an instance needs of a node, and which nodes can run it.
type Requirements struct {
	VCPUs     float64           `json:"vcpus,omitempty" doc:"with at most three decimal places"`
	MemoryMiB int64             `json:"memory_mib,omitempty"`
	DiskMiB   int64             `json:"disk_mib,omitempty" doc:"disk space reserved on its node; for a vm, its disk size, at least that of the image"`
	Pids      int64             `json:"pids,omitempty" doc:"maximum number of processes and threads"`
	Node      string            `json:"node,omitempty" doc:"run only on the node with this id"`
	Hostname  string            `json:"hostname,omitempty" doc:"run only on the node with this host name"`
	Labels    map[string]string `json:"labels,omitempty" maxProperties:"64" doc:"run only on nodes that have all of these labels"`
	Together  string            `json:"together,omitempty" doc:"name of a group: all of the tenant's instances of this group are on one node"`
	Spread    string            `json:"spread,omitempty" doc:"name of a group: the tenant's instances of this group run on different nodes"`
}

// CreateWorkload is a new recipe. Empty fields take their defaults.
type CreateWorkload struct {
	Name         string                `json:"name" minLength:"1" maxLength:"63"`
	Visibility   cluster.Visibility    `json:"visibility,omitempty" doc:"private is the default; public needs an operator"`
	Kind         cluster.Kind          `json:"kind"`
	Description  string                `json:"description,omitempty" maxLength:"1024"`
	Image        string                `json:"image,omitempty" maxLength:"255"`
	Pull         cluster.PullPolicy    `json:"pull,omitempty" doc:"missing (the default) or never"`
	CloudInit    string                `json:"cloud_init,omitempty" maxLength:"65536" doc:"vm: user data, as cloud-init reads it"`
	SSHKeys      []string              `json:"ssh_keys,omitempty" maxItems:"64" doc:"vm: SSH public keys for the image's default user"`
	Firmware     cluster.Firmware      `json:"firmware,omitempty" doc:"vm: bios (the default) or uefi"`
	Entrypoint   []string              `json:"entrypoint,omitempty" maxItems:"256" doc:"container: overrides the image's entrypoint and clears its command; one empty string means no entrypoint"`
	Command      []string              `json:"command,omitempty" maxItems:"256"`
	Environment  map[string]string     `json:"environment,omitempty" maxProperties:"256"`
	User         string                `json:"user,omitempty" doc:"a name or UID[:GID]; the default is the image's user for a container, and nobody for a process"`
	Directory    string                `json:"directory,omitempty" doc:"working directory of a process; / is the default"`
	Requirements Requirements          `json:"requirements,omitempty"`
	Ports        []PortSpec            `json:"ports,omitempty" maxItems:"264" doc:"published ports"`
	Volumes      []VolumeSpec          `json:"volumes,omitempty" maxItems:"16"`
	Privileged   bool                  `json:"privileged,omitempty"`
	Restart      cluster.RestartPolicy `json:"restart,omitempty"`
	OnExit       cluster.ExitPolicy    `json:"on_exit,omitempty" doc:"stay (the default), restart-on-failure or restart: what happens when an instance exits on its own"`
	Drain        cluster.DrainOrder    `json:"drain,omitempty" doc:"stop-first (the default) or start-first"`
	StopGrace    string                `json:"stop_grace,omitempty" doc:"a duration such as 10s"`

	NewPrivileges bool `json:"new_privileges,omitempty" doc:"allows programs in a container, such as sudo, to switch users"`

	cluster.Options
}

// Image is what VMs, containers and processes start from, uploaded to the cluster.
type Image struct {
	ID         string              `json:"id" doc:"UUID"`
	Name       string              `json:"name"`
	Tenant     string              `json:"tenant" doc:"its owner; empty for a public or internal image"`
	Visibility cluster.Visibility  `json:"visibility" doc:"private, public, or internal: the cluster's own"`
	State      cluster.ImageState  `json:"state" doc:"uploading until its content is complete and verified, then active"`
	Format     cluster.ImageFormat `json:"format" doc:"qcow2 or raw (disks of VMs), tar (a file system), docker-archive or oci-archive (container images); empty before it is known"`
	Bytes      int64               `json:"bytes" doc:"size of its content"`
	Uploaded   int64               `json:"uploaded" doc:"bytes received so far; an upload resumes at this offset"`
	DiskBytes  int64               `json:"disk_bytes" doc:"virtual size of the disk; 0 if it is not a disk image"`
	Digest     string              `json:"digest" doc:"sha256:HEX of its content; during the upload, the expected digest, if any"`
	Reason     string              `json:"reason" doc:"why the last upload was refused"`
	Created    time.Time           `json:"created"`
}

// CreateImage creates an image. Its content is uploaded afterwards.
type CreateImage struct {
	Name       string              `json:"name" minLength:"1" maxLength:"63"`
	Visibility cluster.Visibility  `json:"visibility,omitempty" doc:"private is the default; public and internal need an operator"`
	Format     cluster.ImageFormat `json:"format,omitempty" doc:"expected format; detected if empty"`
	Bytes      int64               `json:"bytes" minimum:"1" doc:"size of the content"`
	Digest     string              `json:"digest,omitempty" maxLength:"71" doc:"expected digest, as sha256:HEX"`
}

// UpdateImage renames an image.
type UpdateImage struct {
	Name   string `json:"name" minLength:"1" maxLength:"63"`
	Former string `json:"former,omitempty" maxLength:"63" doc:"new name for the image that currently has the name; without it, a name in use is refused"`
}

// BlobPath is where nodes, and nobody else, download the contents of images. The digest follows.
const BlobPath = Version + "/blobs/"

// VolumeSpec is a volume of each instance of a workload: an existing one, or a new one for each
// instance.
type VolumeSpec struct {
	Volume    string          `json:"volume,omitempty" maxLength:"64" doc:"name or id of an existing volume"`
	SizeMiB   int64           `json:"size_mib,omitempty" doc:"size of a volume that is created with the instance"`
	Image     string          `json:"image,omitempty" maxLength:"64" doc:"uploaded image to copy"`
	Target    string          `json:"target,omitempty" maxLength:"255" doc:"containers and processes: absolute mount path"`
	ReadOnly  bool            `json:"read_only,omitempty"`
	Ephemeral bool            `json:"ephemeral,omitempty" doc:"deleted with its instance"`
	Storage   cluster.Storage `json:"storage,omitempty" enum:"local,ceph" doc:"storage of a volume that is created with the instance; the cluster's default if empty"`
}

// Volume is storage that outlives instances.
type Volume struct {
	ID         string                `json:"id" doc:"UUID"`
	Name       string                `json:"name" doc:"empty if it was created with its instance"`
	Tenant     string                `json:"tenant" doc:"id of its owner"`
	State      cluster.VolumeState   `json:"state" doc:"creating, available, attaching, attached, detaching, deleting, failed or lost"`
	Content    cluster.VolumeContent `json:"content" doc:"disk (VMs) or filesystem (containers, processes); empty until it is first attached"`
	Storage    cluster.Storage       `json:"storage" doc:"local (on its node) or ceph (shared); if not specified, empty until it is first attached"`
	SizeMiB    int64                 `json:"size_mib"`
	Image      string                `json:"image" doc:"name of the image that it was copied from"`
	Source     string                `json:"source" doc:"id of the volume that it was copied from"`
	Node       string                `json:"node" doc:"id of the node that it is on; empty before its first instance is placed, and for a volume in Ceph"`
	Instance   string                `json:"instance" doc:"id of the instance that it is attached to"`
	Target     string                `json:"target" doc:"mount path in the instance"`
	LastTarget string                `json:"last_target,omitempty" doc:"mount path that it had before it was last detached"`
	ReadOnly   bool                  `json:"read_only"`
	Ephemeral  bool                  `json:"ephemeral" doc:"deleted with its instance"`
	Reason     string                `json:"reason" doc:"human-readable reason for its state"`
	Created    time.Time             `json:"created"`
}

// CreateVolume creates a volume: empty, or a copy of an image or of a volume.
type CreateVolume struct {
	Name    string          `json:"name,omitempty" maxLength:"63" doc:"generated if empty"`
	SizeMiB int64           `json:"size_mib,omitempty" doc:"defaults to the size of the source"`
	Image   string          `json:"image,omitempty" maxLength:"64" doc:"name or id of an uploaded image"`
	Volume  string          `json:"volume,omitempty" maxLength:"64" doc:"name or id of a detached volume"`
	Storage cluster.Storage `json:"storage,omitempty" enum:"local,ceph" doc:"where it is stored; the cluster's default if empty"`
}

// AttachVolume attaches a volume to a running VM, or to an instance that does not run.
type AttachVolume struct {
	Instance string `json:"instance" minLength:"1" maxLength:"64" doc:"name or id"`
	Target   string `json:"target,omitempty" maxLength:"255" doc:"containers and processes: absolute mount path"`
	ReadOnly bool   `json:"read_only,omitempty"`
}

// InstanceVolume is an existing volume for a new instance.
type InstanceVolume struct {
	Volume   string `json:"volume" minLength:"1" maxLength:"64" doc:"name or id"`
	Target   string `json:"target,omitempty" maxLength:"255" doc:"containers and processes: absolute mount path"`
	ReadOnly bool   `json:"read_only,omitempty"`
}

// Tenant is the owner of instances, networks and quotas.
type Tenant struct {
	ID                   string    `json:"id" doc:"UUID: the Organization of its users' certificates"`
	Name                 string    `json:"name"`
	SubnetBits           int       `json:"subnet_bits" doc:"prefix length of each of its subnets"`
	PrivilegedContainers bool      `json:"privileged_containers"`
	Created              time.Time `json:"created"`
}

// CreateTenant is a new tenant.
type CreateTenant struct {
	ID                   string `json:"id,omitempty" maxLength:"36" doc:"a UUID; generated if empty"`
	Name                 string `json:"name" minLength:"1" maxLength:"63"`
	SubnetBits           int    `json:"subnet_bits,omitempty" doc:"16 to 29, 24 when empty"`
	PrivilegedContainers bool   `json:"privileged_containers,omitempty"`
}

// UpdateTenant changes the fields that are not null.
type UpdateTenant struct {
	Name                 *string `json:"name,omitempty" minLength:"1" maxLength:"63"`
	SubnetBits           *int    `json:"subnet_bits,omitempty"`
	PrivilegedContainers *bool   `json:"privileged_containers,omitempty"`
}

// Quota is what a tenant may hold and what it holds.
type Quota struct {
	Tenant string      `json:"tenant"`
	Items  []QuotaItem `json:"items" nullable:"false"`
	Stored []QuotaItem `json:"stored,omitempty" doc:"bounds on what the tenant stores, in number (stored_workloads) and MiB (stored_workloads_mib); they are changed like the items"`
}

// Names of quotas.
const (
	QuotaInstances         = "instances"
	QuotaVCPUs             = "vcpus"
	QuotaMemoryMiB         = "memory_mib"
	QuotaDiskMiB           = "disk_mib"
	QuotaImages            = "images"
	QuotaExternalIPs       = "external_ips"
	QuotaVolumes           = "volumes"
	QuotaInstanceVCPUs     = "instance_vcpus" // of one instance
	QuotaInstanceMemoryMiB = "instance_memory_mib"
	QuotaInstanceDiskMiB   = "instance_disk_mib"
)

// QuotaItem is the quota of one resource.
type QuotaItem struct {
	Name  string  `json:"name" doc:"instances, vcpus, memory_mib, disk_mib, images, external_ips, volumes: totals for the tenant; instance_vcpus, instance_memory_mib, instance_disk_mib: limits per instance"`
	Limit string  `json:"limit" doc:"a whole number, or unlimited"`
	Used  float64 `json:"used"`
	Each  bool    `json:"each" doc:"the limit applies per instance, so there is no usage"`
}

// UpdateQuota sets the named limits. Others stay.
type UpdateQuota struct {
	Limits map[string]string `json:"limits" doc:"by name; a whole number, or unlimited"`
}

// Node is a machine with a launcher.
type Node struct {
	ID                 string             `json:"id"`
	Hostname           string             `json:"hostname"`
	Roles              []cluster.NodeRole `json:"roles" nullable:"false"`
	State              cluster.NodeState  `json:"state"`
	Reason             string             `json:"reason" doc:"why it accepts no new instances; empty if it does"`
	Kinds              []cluster.Kind     `json:"kinds" nullable:"false"`
	Labels             map[string]string  `json:"labels" nullable:"false" doc:"labels set by the operator"`
	Storages           []cluster.Storage  `json:"storages" nullable:"false" doc:"shared storage that the node can reach: ceph"`
	Unreached          string             `json:"unreached" doc:"why configured storage is unreachable"`
	VCPUs              float64            `json:"vcpus" doc:"physical resources"`
	VCPUsLimit         float64            `json:"vcpus_limit" doc:"allocatable resources, including overcommit"`
	VCPUsAllocated     float64            `json:"vcpus_allocated" doc:"resources allocated to its instances"`
	MemoryMiB          int64              `json:"memory_mib"`
	MemoryMiBLimit     int64              `json:"memory_mib_limit"`
	MemoryMiBAllocated int64              `json:"memory_mib_allocated"`
	DiskMiB            int64              `json:"disk_mib"`
	DiskMiBLimit       int64              `json:"disk_mib_limit"`
	DiskMiBAllocated   int64              `json:"disk_mib_allocated"`
	Load               float64            `json:"load" doc:"one-minute load average; -1 if unknown"`
	Evacuated          bool               `json:"evacuated" doc:"it is evacuated or being evacuated"`
	DiscardData        bool               `json:"discard_data,omitempty" doc:"its evacuation also moves instances with local data, which is deleted"`
	Instances          int                `json:"instances" doc:"tenants' instances that are placed on it"`
	Running            int                `json:"running" doc:"number of active instances"`
	Underlay           []netip.Addr       `json:"underlay" nullable:"false"`
	Version            string             `json:"version"`
	Staying            []cluster.Stay     `json:"staying" nullable:"false" doc:"instances that stay on the evacuated node, because they have local data or no other node is suitable"`
	Seen               time.Time          `json:"seen" doc:"when it last reported"`
}

// Token lets machines join the cluster.
type Token struct {
	ID      string    `json:"id" doc:"UUID"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires" doc:"when it expires"`
	Token   string    `json:"token,omitempty" doc:"the token; returned only when it is created"`
	Address string    `json:"address,omitempty" doc:"address to join at; returned with the token if the cluster file sets it"`
}

// CreateToken creates a token with which any number of machines can join.
type CreateToken struct {
	ValidFor cluster.Duration `json:"valid_for,omitempty" doc:"a duration such as 1h; 24h by default"`
}

// JoinPath is where a machine without a certificate asks to become a node.
const JoinPath = Version + "/join"

// SelfPath is where a machine with the certificate of a node asks how the cluster sees it (GET, the
// answer is a [Self]), and leaves the cluster (DELETE, repeated until the answer has no content).
const SelfPath = Version + "/self"

// WitnessPath is where a node asks for a Witness.
const WitnessPath = SelfPath + "/witness"

// Witness is a machine that answers through its tunnels now, unless the network is at fault.
type Witness struct {
	Address netip.Addr `json:"address,omitzero"` // missing if there is none
}

// JoinCluster asks for the certificate of a node. Keys stay on the machine.
type JoinCluster struct {
	_       struct{}  `additionalProperties:"true"` // a newer machine may say more
	Secret  string    `json:"secret" minLength:"1" maxLength:"128" doc:"last part of a token; it may have expired if the machine presents its node certificate"`
	Name    string    `json:"name" minLength:"1" maxLength:"253" doc:"host name of the node, which no other may have"`
	Request string    `json:"request" minLength:"1" maxLength:"8192" doc:"certificate signing request (PKCS #10) in PEM; only its key counts"`
	Time    time.Time `json:"time" doc:"current time on the machine"`
	Replace bool      `json:"replace,omitempty" doc:"mark an existing node with this name as lost, if it is not connected"`
}

// Joined is what a machine becomes a node with.
type Joined struct {
	Node        string         `json:"node" doc:"id"`
	Again       bool           `json:"again" doc:"the machine had already joined with the same key"`
	Certificate string         `json:"certificate" doc:"its launcher's certificate, PEM"`
	Authority   string         `json:"authority" doc:"certificate of the cluster's CA, PEM"`
	Revoked     []byte         `json:"revoked,omitempty" doc:"list of revoked certificates (RFC 5280), DER in Base64, if there is one"`
	Time        time.Time      `json:"time" doc:"current time on the controller"`
	Settings    SharedSettings `json:"settings"`
}

// SharedSettings are the keys of the cluster file that are the same on all machines.
type SharedSettings struct {
	Name       string           `json:"name"`
	TimeScale  float64          `json:"time_scale"`
	Scheduler  SharedScheduler  `json:"scheduler"`
	Controller SharedController `json:"controller"`
	Network    SharedNetwork    `json:"network"`
	Storage    SharedStorage    `json:"storage"`
}

// SharedScheduler is the part scheduler of SharedSettings.
type SharedScheduler struct {
	Addresses   []string `json:"addresses" nullable:"false"`
	CPURatio    float64  `json:"cpu_ratio"`
	MemoryRatio float64  `json:"memory_ratio"`
	DiskRatio   float64  `json:"disk_ratio"`
}

// SharedController is the part controller of SharedSettings.
type SharedController struct {
	Address string `json:"address"`
}

// SharedNetwork is the part network of SharedSettings.
type SharedNetwork struct {
	External string   `json:"external,omitempty"`
	MTU      int      `json:"mtu,omitempty"`
	Blocked  []string `json:"blocked" nullable:"false"`
	Allowed  []string `json:"allowed,omitempty"`
}

// SharedStorage is the part storage of SharedSettings.
type SharedStorage struct {
	Ceph SharedCeph `json:"ceph"`
}

// SharedCeph says where disks are kept in Ceph. The files that it names are each machine's own.
type SharedCeph struct {
	Pool          string `json:"pool"`
	Namespace     string `json:"namespace"`
	Configuration string `json:"configuration"`
	User          string `json:"user"`
	Keyring       string `json:"keyring"`
}

// CNCI is the network service of one subnet.
type CNCI struct {
	ID       string        `json:"id"`
	Tenant   string        `json:"tenant"`
	Subnet   string        `json:"subnet"`
	Prefix   netip.Prefix  `json:"prefix"`
	Prefix6  string        `json:"prefix6" doc:"its subnet's IPv6 prefix, empty before it has one"`
	State    cluster.State `json:"state"`
	Node     string        `json:"node"`
	Underlay string        `json:"underlay" doc:"its address on the underlay, empty before it has one"`
	Reason   string        `json:"reason"`
	Created  time.Time     `json:"created"`
}

// Event is something that happened.
type Event = cluster.Event

// Trace is the path of a command to an instance.
type Trace = cluster.Trace

// TraceHop is a daemon on the path.
type TraceHop = cluster.TraceHop

// Deleted answers a request that deletes several things.
type Deleted struct {
	Count int `json:"count" doc:"number of instances that are being deleted"`
}

// Types of changes at /v1/watch.
const (
	ChangeInstance   = "instance"
	ChangeNode       = "node"
	ChangeCNCI       = "cnci"
	ChangeEvent      = "event"
	ChangeWorkload   = "workload"
	ChangeImage      = "image"
	ChangeVolume     = "volume"
	ChangeSSHKey     = "ssh-key"
	ChangeExternalIP = "external-ip"
	ChangeTenant     = "tenant"
	ChangePool       = "pool"
	ChangeToken      = "token"
	ChangeProgress   = "progress" // of a start; never stored
	ChangeResync     = "resync"   // the client missed changes and has to list everything again
)

// Change is a change of something that the caller may see. After a deletion it only has the id.
// Later versions add types, so a watcher skips those that it does not know.
type Change struct {
	Type     string    `json:"type"`
	Deleted  bool      `json:"deleted,omitempty"`
	ID       string    `json:"id"`
	Instance *Instance `json:"instance,omitempty"`
	Node     *Node     `json:"node,omitempty"`
	CNCI     *CNCI     `json:"cnci,omitempty"`
	Event    *Event    `json:"event,omitempty"`
	Progress *Progress `json:"progress,omitempty"`
	// Object is the resource of every other type: a Volume for ChangeVolume, and so on.
	Object *json.RawMessage `json:"object,omitempty" doc:"the resource of every other type, as GET returns it"`
}

// Progress is how far an instance's start has come. The change's id names the instance.
type Progress struct {
	Step    string `json:"step" doc:"pull, network, create or start"`
	Percent int    `json:"percent" doc:"-1 if unknown"`
	Message string `json:"message"`
}

// Alive is sent at /v1/watch when nothing has changed for a while.
type Alive struct{}
