package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// PortSpec publishes a port of each instance of a workload.
type PortSpec struct {
	Port      int                 `json:"port" doc:"port that the instance listens on"`
	Protocol  cluster.Protocol    `json:"protocol,omitempty" doc:"tcp (the default) or udp"`
	Address   cluster.PortAddress `json:"address,omitempty" doc:"cnci (the default): the address of the CNCI of the instance's subnet; external-ip: its external IPs; ingress: every ingress node, for a service in a cluster with shared egress"`
	Published int                 `json:"published,omitempty" doc:"published port; on the CNCI 1 to 65535, for one instance per subnet; defaults to a free port on the CNCI, and to port elsewhere"`
	Last      int                 `json:"last,omitempty" doc:"last port of a range that starts at port (not on external IPs); the published range starts at published, which defaults to port"`
}

// Workload is the recipe of instances.
type Workload struct {
	ID           string                `json:"id" doc:"UUID"`
	Name         string                `json:"name"`
	Tenant       string                `json:"tenant" doc:"its owner; empty for a public workload"`
	Project      string                `json:"project,omitempty" doc:"the project of the service or job that last wrote it"`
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
	Restart      cluster.RestartPolicy `json:"restart" doc:"on-node, or any-node for a VM that restarts elsewhere when its node is missing"`
	OnExit       cluster.ExitPolicy    `json:"on_exit" doc:"stay, restart-on-failure or restart: what happens when an instance exits on its own"`
	Drain        cluster.DrainOrder    `json:"drain" doc:"stop-first or start-first: what an instance does first when its node is evacuated"`
	StopGrace    string                `json:"stop_grace" doc:"a duration such as 10s"`
	Created      time.Time             `json:"created"`

	NewPrivileges bool `json:"new_privileges" doc:"allows programs in a container, such as sudo, to switch users"`

	Redacted bool `json:"redacted,omitempty" doc:"entrypoint, command, environment, files and cloud_init were left out, because the caller is a viewer"`

	cluster.Options
}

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

	Architecture cluster.Architecture `json:"architecture,omitempty" doc:"run only on amd64 or arm64 nodes; if empty, on those that its image exists for"`

	Placement cluster.PlacementPolicy `json:"placement,omitempty" doc:"how its node is chosen: first-fit, round-robin, spread, pack or e-pvm; the cluster's policy if empty"`

	Limits Limits `json:"limits,omitzero" required:"false" doc:"containers and processes: what it may use beyond vcpus and memory_mib"`
}

// Limits are the most that an instance may use. An absent amount is the one that it reserves.
type Limits struct {
	VCPUs     float64 `json:"vcpus,omitempty" doc:"with at most three decimal places"`
	MemoryMiB int64   `json:"memory_mib,omitempty"`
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
	Environment  map[string]string     `json:"environment,omitempty" maxProperties:"2048"`
	User         string                `json:"user,omitempty" doc:"a name or UID[:GID]; the default is the image's user for a container, and nobody for a process"`
	Directory    string                `json:"directory,omitempty" doc:"working directory of a process; / is the default"`
	Requirements Requirements          `json:"requirements,omitempty"`
	Ports        []PortSpec            `json:"ports,omitempty" maxItems:"264" doc:"published ports"`
	Volumes      []VolumeSpec          `json:"volumes,omitempty" maxItems:"64"`
	Privileged   bool                  `json:"privileged,omitempty"`
	Restart      cluster.RestartPolicy `json:"restart,omitempty" doc:"on-node (the default), or any-node for an instance whose writable data is all in Ceph"`
	OnExit       cluster.ExitPolicy    `json:"on_exit,omitempty" doc:"stay (the default), restart-on-failure or restart: what happens when an instance exits on its own"`
	Drain        cluster.DrainOrder    `json:"drain,omitempty" doc:"stop-first (the default) or start-first"`
	StopGrace    string                `json:"stop_grace,omitempty" doc:"a duration such as 10s"`

	NewPrivileges bool `json:"new_privileges,omitempty" doc:"allows programs in a container, such as sudo, to switch users"`

	cluster.Options
}
