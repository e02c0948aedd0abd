package cluster

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Kind says what runs an instance.
type Kind string

// Kinds of instances. A cnci is the cluster's own: no workload has that kind.
const (
	KindVM        Kind = "vm"
	KindContainer Kind = "container"
	KindProcess   Kind = "process"
	KindCNCI      Kind = "cnci"
)

// Visibility says who may see and use a workload.
type Visibility string

// Visibilities of a workload.
const (
	Public  Visibility = "public"  // every tenant
	Private Visibility = "private" // its tenant alone
)

// RestartPolicy says where an instance that stopped unasked may be restarted.
type RestartPolicy string

// Restart policies.
const (
	RestartOnNode RestartPolicy = "on-node" // only on its own node, whatever happens; the default
	// RestartAnyNode also restarts an instance on another node when its own is missing. All its
	// data must be in Ceph, which fences the old copy.
	RestartAnyNode RestartPolicy = "any-node"
)

// ExitPolicy says what a node does when an instance has ended by itself. An instance that was
// interrupted, because its engine or machine went down, is restarted under all but RunOnce.
type ExitPolicy string

// Policies for instances that have ended by themselves.
const (
	StayExited ExitPolicy = "stay" // it stays exited; the default
	// it is restarted unless its exit code was 0
	RestartOnFailure ExitPolicy = "restart-on-failure"
	RestartAlways    ExitPolicy = "restart" // it is always restarted
	// RunOnce is for the instances of jobs, and no workload can name it. The program starts at most
	// once in each generation, and an interruption fails the instance.
	RunOnce ExitPolicy = "once"
)

// Restarts says whether an instance with an exit code is restarted; nil is an unknown code.
func (p ExitPolicy) Restarts(code *int) bool {
	return p == RestartAlways || p == RestartOnFailure && (code == nil || *code != 0)
}

// DrainOrder says how an instance leaves a node that is being evacuated.
type DrainOrder string

// Orders of leaving a node.
const (
	// it stops, then starts on another node, and keeps id, name and addresses; the default
	StopFirst DrainOrder = "stop-first"
	// a new instance of the same recipe starts on another node; then the old one is stopped and
	// deleted
	StartFirst DrainOrder = "start-first"
)

// PullPolicy says when an image is fetched.
type PullPolicy string

// Pull policies of a container's image.
const (
	PullMissing PullPolicy = "missing" // when the node's engine does not have it; the default
	PullNever   PullPolicy = "never"

	// Workloads cannot name the following two. A service gives them to its instances after a
	// request to pull its image again.
	PullAlways PullPolicy = "always"
	PullNewer  PullPolicy = "newer" // like PullAlways, but a failed pull uses the node's image
)

// Workload is the recipe of instances.
type Workload struct {
	ID         string       `json:"id"`
	Name       string       `json:"name"`
	Tenant     string       `json:"tenant,omitempty"` // owner; empty for a public workload
	Visibility Visibility   `json:"visibility"`
	Spec       WorkloadSpec `json:"spec"`
	Project    string       `json:"project,omitempty"` // of the service or job whose recipe wrote Spec
	Created    time.Time    `json:"created"`
}

// WorkloadSpec is what a workload file says of its instances.
type WorkloadSpec struct {
	// `container`, `process` or `vm`; required
	Kind Kind `json:"kind"`
	// free text
	Description string `json:"description,omitempty"`
	// an uploaded image; for a container, also a registry reference such as `debian:12`; required,
	// except for a process or a VM that boots from a volume
	Image string `json:"image,omitempty"`
	// container: `missing` pulls the image if the node lacks it, and `never` does not; missing by
	// default
	Pull PullPolicy `json:"pull,omitempty"`
	// vm: user data for cloud-init, which begins with `#cloud-config` or `#!`
	CloudInit string `json:"cloud_init,omitempty"`
	// vm: SSH public keys for the image's default user
	SSHKeys []string `json:"ssh_keys,omitempty"`
	// vm: `bios`, or `uefi` with at least 256 MiB of memory; bios by default
	Firmware Firmware `json:"firmware,omitempty"`
	// container: the program. Setting it clears the image's command. With `[]`, `command` or the
	// image's command names the program; the image's entrypoint by default
	//
	// In a spec, one empty string stands for a file's empty list.
	Entrypoint []string `json:"entrypoint,omitempty"`
	// container: the arguments of the entrypoint, or the program if there is none. A process needs
	// it as its program; the image's command by default
	Command []string `json:"command,omitempty"`
	// environment variables
	Environment map[string]string `json:"environment,omitempty"`
	// container, process: a name in its `/etc/passwd`, UID or UID:GID; for a container also
	// NAME:GROUP; by default the image's for a container, and `nobody` for a process (65534 with an
	// image)
	User string `json:"user,omitempty"`
	// container, process: the absolute working directory. A container's is created if it is
	// missing, and a process's must exist; by default the image's for a container, and `/` for a
	// process
	Directory string `json:"directory,omitempty"`
	// CPU, memory and disk, and the nodes that may run it
	Requirements Requirements `json:"requirements"`
	// that can be reached from outside the tenant's network
	Ports   []PortSpec   `json:"ports,omitempty"`
	Volumes []VolumeSpec `json:"volumes,omitempty"`
	// gives a container full access to its node, and lets a process run as root. The tenant needs
	// permission (`ciao update tenant NAME --create-privileged-containers`)
	Privileged bool `json:"privileged,omitempty"`
	// `on-node` restarts it on the same node only; `any-node` also restarts it elsewhere when its
	// node fails, and needs Ceph; on-node by default
	Restart RestartPolicy `json:"restart,omitempty"`
	// what happens when it exits on its own: `stay` leaves it `exited`, `restart` restarts it, and
	// `restart-on-failure` does so unless the exit code was 0. If a service of the same manifest
	// runs it, the default is `restart`; stay by default
	//
	// It is empty in recipes of older programs, which means StayExited.
	OnExit ExitPolicy `json:"on_exit,omitempty"`
	// how it is replaced in an update or an evacuation: `stop-first`, or `start-first`, which
	// excludes `requirements.together`; stop-first by default
	Drain DrainOrder `json:"drain,omitempty"`
	// between the request to stop and the kill
	StopGrace Duration `json:"stop_grace,omitempty"`

	// container: lets programs such as `sudo` and `su` switch users. That needs no permission,
	// because any image may run as root anyway
	NewPrivileges bool `json:"new_privileges,omitempty"`

	// OneOff is set only in the recipe of a job. No stored workload has it.
	OneOff *OneOff `json:"one_off,omitempty"`

	Options
}

// Requirements are what an instance needs of a node, and which nodes can run it.
type Requirements struct {
	// reserved CPUs, 0.01 to 4096, with up to three decimal places; a container gets at most its
	// node's real CPUs; 1 by default
	VCPUs CPU `json:"vcpus"`
	// reserved memory in MiB, 6 to 16777216; a VM needs 64. The enforced limit is at least 24,
	// which the runtime needs to start; quotas count the given value; 128 by default
	MemoryMiB int64 `json:"memory_mib"`
	// disk space in MiB that counts for placement and quotas, up to 1073741824. A container or
	// process may exceed it while its node has room. A VM's disk has this size, or its image's if
	// that is larger; 0 by default
	DiskMiB int64 `json:"disk_mib,omitempty"`
	// maximum number of processes and threads, 1 to 1048576; 512 by default
	Pids int64 `json:"pids,omitempty"`
	// run only on the node with this id
	Node string `json:"node,omitempty"`
	// run only on the node with this host name, of up to 253 bytes
	Hostname string `json:"hostname,omitempty"`
	// run only on `amd64` or `arm64` nodes; an edit replaces only a service's instances on other
	// nodes; its image's by default
	Architecture Architecture `json:"architecture,omitempty"`
	// run only on nodes with all these labels, such as `{zone: a}`; keys have up to 63 bytes, and
	// values 255
	Labels map[string]string `json:"labels,omitempty"`
	// the name of a group whose instances run on one node; not with `spread`
	Together string `json:"together,omitempty"`
	// the name of a group whose instances run on different nodes
	Spread string `json:"spread,omitempty"`
	// the policy that chooses among suitable nodes: `first-fit`, `round-robin`, `spread`, `pack` or
	// `e-pvm`; the cluster's policy by default
	Placement PlacementPolicy `json:"placement,omitempty"`
	// container, process: the most that it may use while its node has it to spare
	Limits Limits `json:"limits,omitzero"`
}

// Limits are the most that an instance may use. A zero amount is the one that it reserves.
type Limits struct {
	// CPU limit; `requirements.vcpus` by default
	VCPUs CPU `json:"vcpus,omitempty"`
	// memory limit in MiB; `requirements.memory_mib` by default
	MemoryMiB int64 `json:"memory_mib,omitempty"`
}

// Most returns the limits that apply.
func (r Requirements) Most() Limits {
	return Limits{VCPUs: max(r.VCPUs, r.Limits.VCPUs), MemoryMiB: max(r.MemoryMiB, r.Limits.MemoryMiB)}
}

// Resources are the amounts that placement and quota count.
func (r Requirements) Resources() Resources {
	return Resources{CPU: r.VCPUs, MemoryMiB: r.MemoryMiB, DiskMiB: r.DiskMiB}
}

// Defaults and bounds of a workload.
const (
	DefaultVCPUs     = VCPU
	DefaultMemoryMiB = 128
	DefaultPids      = 512
	DefaultUser      = "nobody"
	// its name nearly everywhere; images do not always name their users
	DefaultImageUser = "65534"
	DefaultStopGrace = Duration(10 * time.Second)
	MinMemoryMiB     = 6 // the Docker Engine's lower bound
	MaxMemoryMiB     = 16 << 20
	MaxDiskMiB       = 1 << 30
	MaxStopGrace     = Duration(10 * time.Minute)
	MaxDescription   = 1024 // characters
	MaxVariables     = 2048 // of an environment
	MaxEnvironment   = 256  // variables of a VM, and those that every release accepts
	maxHostname      = 253  // hostname(7)
	maxArguments     = 256
	maxArgumentBytes = 32 << 10
)

// WithDefaults returns the spec with all defaults filled in.
func (s WorkloadSpec) WithDefaults() WorkloadSpec {
	s.Requirements.VCPUs = cmp.Or(s.Requirements.VCPUs, DefaultVCPUs)
	s.Requirements.MemoryMiB = cmp.Or(s.Requirements.MemoryMiB, DefaultMemoryMiB)
	s.Requirements.Pids = cmp.Or(s.Requirements.Pids, DefaultPids)
	s.StopGrace = cmp.Or(s.StopGrace, DefaultStopGrace)
	s.Drain = cmp.Or(s.Drain, StopFirst)
	s.Restart = cmp.Or(s.Restart, RestartOnNode)
	s.OnExit = cmp.Or(s.OnExit, StayExited)
	s.Ports = portsWithDefaults(s.Ports)
	switch s.Kind {
	case KindContainer:
		s.Pull = cmp.Or(s.Pull, PullMissing)
	case KindProcess:
		someone := DefaultUser
		if s.Image != "" {
			someone = DefaultImageUser
		}
		s.User, s.Directory = cmp.Or(s.User, someone), cmp.Or(s.Directory, "/")
	case KindVM:
		s.Firmware = cmp.Or(s.Firmware, BIOS)
	}
	return s
}

// Validate checks a spec that has its defaults and reports all problems; the error is of class
// ErrInvalid.
func (s WorkloadSpec) Validate() error {
	var problems Problems
	problems.AddIf(utf8.RuneCountInString(s.Description) > MaxDescription, "description", "must be at most %d characters", MaxDescription)
	s.validateKind(&problems)
	s.validateCommand(&problems)
	s.validateVolumes(&problems)
	s.validatePorts(&problems)
	s.validateFiles(&problems)
	s.validateCapabilities(&problems)
	s.validateShm(&problems)
	s.Options.validate(s.Kind, &problems)
	s.Requirements.validate(&problems)
	s.validateRestart(&problems)
	if !slices.Contains([]ExitPolicy{StayExited, RestartOnFailure, RestartAlways}, s.OnExit) {
		problems.Add("on_exit", "%q is not known; use stay, restart-on-failure or restart", s.OnExit)
	}
	switch {
	case s.Drain != StopFirst && s.Drain != StartFirst:
		problems.Add("drain", "%q is not a drain order; use stop-first or start-first", s.Drain)
	case s.Drain == StartFirst && s.Requirements.Together != "":
		problems.Add("drain", "instances that share a node with others (requirements.together) cannot start elsewhere first; use stop-first")
	}
	problems.AddIf(s.StopGrace < 0 || s.StopGrace > MaxStopGrace, "stop_grace", "must be from 0s to %s", MaxStopGrace)
	return problems.Err()
}

// validateKind checks the rules of the spec's kind; each kind has its own file.
func (s WorkloadSpec) validateKind(problems *Problems) {
	switch s.Kind {
	case KindContainer:
		s.validateContainer(problems)
	case KindProcess:
		s.validateProcess(problems)
	case KindVM:
		s.validateVM(problems)
		problems.AddIf(s.Requirements.Limits != Limits{}, "requirements.limits", "is for containers and processes; a virtual machine has what it reserves")
		return
	case "":
		problems.Add("kind", "is missing; use container, process or vm")
	default:
		problems.Add("kind", "%q is not a kind of workload; use container, process or vm", s.Kind)
	}
	s.withoutVM(problems)
}

func (s WorkloadSpec) validateCommand(problems *Problems) {
	bytes := validateArguments("command", s.Command, problems) + validateArguments("entrypoint", s.Entrypoint, problems)
	s.validateEnvironment(bytes, problems)
}

// validateArguments returns how many bytes the arguments have.
func validateArguments(path string, arguments []string, problems *Problems) (bytes int) {
	for _, argument := range arguments {
		bytes += len(argument)
		if strings.ContainsRune(argument, 0) || !utf8.ValidString(argument) {
			problems.Add(path, "arguments must be text without NUL bytes")
			break
		}
	}
	problems.AddIf(len(arguments) > maxArguments || bytes > maxArgumentBytes, path, "must have at most %d arguments and %d bytes", maxArguments, maxArgumentBytes)
	return bytes
}

func (r Requirements) validate(problems *Problems) {
	problems.AddIf(r.VCPUs < 10 || r.VCPUs > MaxVCPUs*VCPU, "requirements.vcpus", "must be from 0.01 to %d", MaxVCPUs)
	problems.AddIf(r.MemoryMiB < MinMemoryMiB || r.MemoryMiB > MaxMemoryMiB, "requirements.memory_mib", "must be from %d to %d", MinMemoryMiB, MaxMemoryMiB)
	problems.AddIf(r.Limits.VCPUs != 0 && (r.Limits.VCPUs < r.VCPUs || r.Limits.VCPUs > MaxVCPUs*VCPU), "requirements.limits.vcpus", "must be from requirements.vcpus (%s) to %d", r.VCPUs, MaxVCPUs)
	problems.AddIf(r.Limits.MemoryMiB != 0 && (r.Limits.MemoryMiB < r.MemoryMiB || r.Limits.MemoryMiB > MaxMemoryMiB), "requirements.limits.memory_mib", "must be from requirements.memory_mib (%d) to %d", r.MemoryMiB, MaxMemoryMiB)
	problems.AddIf(r.DiskMiB < 0 || r.DiskMiB > MaxDiskMiB, "requirements.disk_mib", "must be from 0 to %d", MaxDiskMiB)
	problems.AddIf(r.Pids < 1 || r.Pids > 1<<20, "requirements.pids", "must be from 1 to %d", 1<<20)
	problems.AddIf(r.Node != "" && !ValidID(r.Node), "requirements.node", "%q is not the id of a node; `ciao list nodes` shows them", r.Node)
	problems.AddIf(len(r.Hostname) > maxHostname, "requirements.hostname", "must be at most %d bytes; `ciao list nodes` shows host names", maxHostname)
	problems.AddLabels("requirements.labels", r.Labels)
	r.Architecture.Check("requirements.architecture", problems)
	for _, group := range []struct{ path, name string }{{"requirements.together", r.Together}, {"requirements.spread", r.Spread}} {
		problems.AddIf(group.name != "" && !ValidName(group.name), group.path, "%q is not a valid group name; use lower-case letters, digits and hyphens", group.name)
	}
	problems.AddIf(r.Placement != "" && r.Placement.Problem() != "", "requirements.placement", "%s", r.Placement.Problem())
	problems.AddIf(r.Together != "" && r.Spread != "", "requirements.spread", "instances cannot be both on one node (together) and on different ones; remove one of the two")
}

var (
	resourceName = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	uuidText     = lazyregexp.New(`^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$`)
)

// ValidName says whether a tenant, workload or instance can have a name: a DNS label (RFC 1123,
// section 2.1) in lower case.
func ValidName(name string) bool { return resourceName.MatchString(name) }

// ValidID says whether text is an id: a UUID in lower case (RFC 9562).
func ValidID(id string) bool { return uuidText.MatchString(id) }
