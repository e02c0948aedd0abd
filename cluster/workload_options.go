package cluster

import "cmp"

// Options are the workload keys that have the same form in files, the API, the store and frames.
// WorkloadSpec, api.Workload and api.CreateWorkload embed them, so a new key is declared only here.
// The zero value of each key must mean what workloads without it did before.
type Options struct {
	Init       bool   `json:"init,omitempty" doc:"container: run an init as PID 1, which forwards signals and reaps orphans; no volume may cover its path, /sbin/docker-init; a process always has one"`
	StopSignal Signal `json:"stop_signal,omitempty" doc:"container, process: name or number of the signal that asks it to stop; PostgreSQL needs SIGINT to stop while clients are connected; by default the image's, or SIGTERM"`
	IPv4Only   bool   `json:"ipv4_only,omitempty" doc:"its instances get no IPv6 address and no AAAA record"`

	Health       *Health       `json:"health,omitempty" doc:"the health check that an instance must pass to be ready"`
	Secrets      []string      `json:"secrets,omitempty" maxItems:"32" doc:"names of the tenant's secrets that its instances find in /run/secrets"`
	Files        []File        `json:"files,omitempty" maxItems:"32" doc:"files that are put into its instances, at most 64 KiB in all"`
	Capabilities *Capabilities `json:"capabilities,omitempty" doc:"container: Linux capabilities to add and to drop"`
	ShmMiB       int64         `json:"shm_mib,omitempty" doc:"container, process: size of /dev/shm in MiB; by default half its memory, and at least 64"`

	SecretTargets map[string]string `json:"secret_targets,omitempty" maxProperties:"32" doc:"container, process: other paths for secrets, as a map from an absolute path to one of the names in secrets; such a secret appears only at its paths"`

	Hostname string            `json:"hostname,omitempty" doc:"container: its host name, of letters, digits, hyphens, underscores and dots, which only the container itself resolves; the instance's name by default"`
	ReadOnly bool              `json:"read_only,omitempty" doc:"container: mount its root file system read-only; volumes, tmpfs and VOLUME directories stay writable"`
	Tmpfs    []Tmpfs           `json:"tmpfs,omitempty" maxItems:"64" doc:"container: directories in memory, which are empty at each start"`
	Ulimits  map[string]Ulimit `json:"ulimits,omitempty" maxProperties:"16" doc:"container: resource limits by name, such as nofile; the engine's limits by default"`
	Sysctls  map[string]string `json:"sysctls,omitempty" maxProperties:"32" doc:"container: kernel parameters of its own namespaces"`
	Groups   []string          `json:"groups,omitempty" maxItems:"32" doc:"container: supplementary groups, as GIDs or as names in the image's /etc/group"`
	Hosts    []HostEntry       `json:"hosts,omitempty" maxItems:"64" doc:"container: additional lines of /etc/hosts"`

	DockerDNS bool `json:"docker_dns,omitempty" doc:"container: resolve names through Docker's embedded DNS server at 127.0.0.11"`

	DNS       []string `json:"dns,omitempty" maxItems:"2" doc:"container: up to 2 DNS servers for names outside the cluster; the gateway by default"`
	DNSSearch []string `json:"dns_search,omitempty" maxItems:"5" doc:"container: up to 5 search domains after the cluster's"`

	TTY       bool `json:"tty,omitempty" doc:"container: give its program a terminal; its log then has one stream, and lines end with CR LF"`
	StdinOpen bool `json:"stdin_open,omitempty" doc:"container: keep standard input open, so that a shell waits instead of exiting"`

	UnsetEnvironment []string `json:"unset_environment,omitempty" maxItems:"2048" doc:"container: names of the image's variables to remove"`

	HostMounts []HostMount `json:"host_mounts,omitempty" maxItems:"32" doc:"container: directories of its node that an operator has granted"`
	Devices    []Device    `json:"devices,omitempty" maxItems:"32" doc:"container: devices of its node that an operator has granted"`

	SecurityGroups []string `json:"security_groups,omitempty" null:"refused" want:"a list of groups such as [db]" maxItems:"8" doc:"names of up to 8 security groups that its instances are members of"`

	Snapshot *SnapshotOptions `json:"snapshot,omitempty" doc:"how snapshots and backups copy an instance while it runs"`
	Backup   *bool            `json:"backup,omitempty" doc:"false leaves its instances and their volumes out of backups; true by default"`
}

func (o Options) validate(kind Kind, problems *Problems) {
	if o.Health != nil {
		o.Health.WithDefaults().validate(kind, problems)
	}
	o.validateSecrets(problems)
	o.validateSecurityGroups(problems)
	if o.Snapshot != nil {
		o.Snapshot.validate(kind, problems)
	}
	if kind == KindVM || kind == KindProcess {
		o.withoutContainer(kind, problems)
	}
	if kind == KindVM {
		problems.AddIf(o.Init, "init", "is for containers; a virtual machine runs the init of its image")
		problems.AddIf(o.StopSignal != "", "stop_signal", "is for containers and processes; a virtual machine is stopped by its power button")
		return
	}
	problems.AddIf(o.StopSignal != "" && o.StopSignal.Number() == 0,
		"stop_signal", "%.40q is not a signal; use a name such as SIGTERM, SIGINT or SIGQUIT", o.StopSignal)
}

// minShmMiB is the Docker Engine's default size of /dev/shm.
const minShmMiB = 64

// ShmBytes is the size of /dev/shm. Its content counts against the memory limit.
func (s WorkloadSpec) ShmBytes() int64 {
	return cmp.Or(s.ShmMiB<<20, max(minShmMiB<<20, s.Requirements.Most().MemoryMiB<<20/2))
}

func (s WorkloadSpec) validateShm(problems *Problems) {
	switch most := max(minShmMiB, s.Requirements.Most().MemoryMiB); {
	case s.ShmMiB != 0 && s.Kind == KindVM:
		problems.Add("shm_mib", "is for containers and processes; a virtual machine sizes its own /dev/shm")
	case s.ShmMiB < 0 || s.ShmMiB > most:
		problems.Add("shm_mib", "must be from 1 to %d, because /dev/shm counts against the memory limit; for more, raise requirements.memory_mib", most)
	}
}

// features lists what a node must know to honour the options.
func (o Options) features() (needs []Feature) {
	if o.Init {
		needs = append(needs, FeatureInit)
	}
	if o.StopSignal != "" {
		needs = append(needs, FeatureStopSignal)
	}
	if o.IPv4Only {
		needs = append(needs, FeatureIPv4Only)
	}
	if o.Health != nil && len(o.Health.Command) > 0 {
		needs = append(needs, FeatureHealthCommand)
	}
	if len(o.Secrets) > 0 {
		needs = append(needs, FeatureSecrets)
	}
	if len(o.Files) > 0 {
		needs = append(needs, FeatureFiles)
	}
	if o.Capabilities != nil {
		needs = append(needs, FeatureCapabilities)
	}
	if o.ShmMiB != 0 {
		needs = append(needs, FeatureShm)
	}
	if o.Hostname != "" || o.ReadOnly || o.DockerDNS || len(o.Tmpfs)+len(o.Ulimits)+len(o.Sysctls)+len(o.Groups)+len(o.Hosts) > 0 {
		needs = append(needs, FeatureContainerKeys)
	}
	if o.Health != nil && o.Health.FromImage {
		needs = append(needs, FeatureImageHealth)
	}
	if len(o.SecretTargets) > 0 {
		needs = append(needs, FeatureSecretTargets)
	}
	if len(o.DNS)+len(o.DNSSearch) > 0 {
		needs = append(needs, FeatureDNS)
	}
	if o.TTY || o.StdinOpen {
		needs = append(needs, FeatureTerminal)
	}
	if len(o.UnsetEnvironment) > 0 {
		needs = append(needs, FeatureUnsetEnvironment)
	}
	if len(o.PortSysctls()) > 0 {
		needs = append(needs, FeaturePortSysctls)
	}
	if len(o.HostMounts)+len(o.Devices) > 0 {
		needs = append(needs, FeatureHostResources)
	}
	if len(o.SecurityGroups) > 0 {
		needs = append(needs, FeatureSecurityGroups)
	}
	return needs
}
