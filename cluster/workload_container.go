package cluster

import (
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

func (s WorkloadSpec) validateContainer(problems *Problems) {
	problems.AddIf(s.Image == "", "image", "a container needs an image reference, such as debian:12")
	problems.AddIf(s.Image != "" && !validImage(s.Image), "image", "%q is not an image reference, such as debian:12 or registry.example/team/app:1, without spaces or https://", s.Image)
	if !slices.Contains([]PullPolicy{PullMissing, PullNever}, s.Pull) {
		problems.Add("pull", "%q is not a pull policy; use missing or never", s.Pull)
	}
	problems.AddIf(len(s.Entrypoint) > 1 && s.Entrypoint[0] == "",
		"entrypoint", "names no program; name one, or leave entrypoint empty ([]) and name the program in command")
	problems.AddIf(s.User != "" && !containerUser.MatchString(s.User), "user", "%q is not a user; write NAME, UID, NAME:GROUP or UID:GID", s.User)
	problems.AddIf(s.Directory != "" && (!cleanPath(s.Directory) || strings.ContainsFunc(s.Directory, unicode.IsControl)),
		"directory", "%.100q is not an absolute path such as /app, without . or .. and without a final /", s.Directory)
	problems.AddIf(s.Hostname != "" && (len(s.Hostname) > maxKernelHostname || !hostName.MatchString(s.Hostname)),
		"hostname", "%.80q is not a host name; use at most %d letters, digits, hyphens, underscores and dots", s.Hostname, maxKernelHostname)
	s.validateTmpfs(problems)
	s.validateGrants(problems)
	s.validateUlimits(problems)
	s.validateSysctls(problems)
	s.validateGroups(problems)
	s.validateHosts(problems)
	s.validateDNS(problems)
	s.validateUnsetEnvironment(problems)
}

// RunsImageCommand reports whether a container runs its image's command without the image's
// entrypoint.
func (s WorkloadSpec) RunsImageCommand() bool {
	return len(s.Command) == 0 && slices.Equal(s.Entrypoint, []string{""})
}

// MaxDNSServers bounds a container's own DNS servers. Resolvers ask three, and the first is the
// gateway.
const MaxDNSServers = 2

// Bounds of a container's keys.
const (
	maxKernelHostname = 64 // HOST_NAME_MAX
	maxTmpfs          = 64
	maxDNSSearch      = 5 // older resolvers read six, and the first is the cluster's
	maxGroups         = 32
	maxHosts          = 64
	maxAccountID      = 1<<31 - 1 // the engine's bound
)

// withoutContainer reports the options that only containers have.
func (o Options) withoutContainer(kind Kind, problems *Problems) {
	for _, key := range []struct {
		path    string
		set     bool
		process string // the remedy for a process
	}{
		{"hostname", o.Hostname != "", "a process has its instance's name"},
		{"read_only", o.ReadOnly, "the root of a process is always read-only"},
		{"tmpfs", len(o.Tmpfs) > 0, "a process has /tmp in memory"},
		{"ulimits", len(o.Ulimits) > 0, "start the command with prlimit, or use kind: container"},
		{"sysctls", len(o.Sysctls) > 0, "use kind: container"},
		{"groups", len(o.Groups) > 0, "set user to UID:GID, or use kind: container"},
		{"hosts", len(o.Hosts) > 0, "use kind: container"},
		{"docker_dns", o.DockerDNS, "a process asks its gateway"},
		{"dns", len(o.DNS) > 0, "a process asks its gateway"},
		{"dns_search", len(o.DNSSearch) > 0, "use full names"},
		{"tty", o.TTY, "use `ciao exec -t`, or kind: container"},
		{"stdin_open", o.StdinOpen, "use `ciao exec -i`, or kind: container"},
		{"unset_environment", len(o.UnsetEnvironment) > 0, "start the command with env -u"},
	} {
		remedy := key.process
		if kind == KindVM {
			remedy = "configure a virtual machine with cloud_init"
		}
		problems.AddIf(key.set, key.path, "is for containers; %s", remedy)
	}
	problems.AddIf(len(o.HostMounts) > 0, "host_mounts", "is for containers; use a volume, or kind: container")
	problems.AddIf(len(o.Devices) > 0, "devices", "is for containers; use kind: container")
}

var (
	hostName  = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9_-]*(\.[A-Za-z0-9_-]+)*$`)
	groupName = lazyregexp.New(`^` + account + `$`)
	tmpfsMode = lazyregexp.New(`^(0o?)?[0-7]{3,4}$`)
)

func (o Options) validateGroups(problems *Problems) {
	if len(o.Groups) > maxGroups {
		problems.Add("groups", "must be at most %d", maxGroups)
		return
	}
	for n, group := range o.Groups {
		problems.AddIf(!groupName.MatchString(group), fmt.Sprintf("groups[%d]", n), "%.40q is not a group; write a GID, or the name of a group in the image", group)
	}
}

func (o Options) validateHosts(problems *Problems) {
	if len(o.Hosts) > maxHosts {
		problems.Add("hosts", "must be at most %d", maxHosts)
		return
	}
	for n, host := range o.Hosts {
		at := fmt.Sprintf("hosts[%d].", n)
		problems.AddIf(len(host.Name) > maxHostname || !hostName.MatchString(strings.TrimSuffix(host.Name, ".")),
			at+"name", "%.80q is not a host name; use at most %d letters, digits, hyphens, underscores and dots", host.Name, maxHostname)
		address, err := netip.ParseAddr(host.Address)
		problems.AddIf(err != nil || address.Zone() != "", at+"address", "%.60q is not an IP address, such as 192.0.2.1 or 2001:db8::1", host.Address)
	}
}

func (o Options) validateDNS(problems *Problems) {
	problems.AddIf(len(o.DNS) > MaxDNSServers, "dns", "must be at most %d", MaxDNSServers)
	for n, server := range o.DNS[:min(len(o.DNS), MaxDNSServers)] {
		address, err := netip.ParseAddr(server)
		problems.AddIf(err != nil || address.Zone() != "", fmt.Sprintf("dns[%d]", n), "%.60q is not an IP address, such as 192.0.2.1 or 2001:db8::1", server)
	}
	problems.AddIf(len(o.DNSSearch) > maxDNSSearch, "dns_search", "must be at most %d", maxDNSSearch)
	for n, domain := range o.DNSSearch[:min(len(o.DNSSearch), maxDNSSearch)] {
		valid := len(domain) <= maxHostname && hostName.MatchString(strings.TrimSuffix(domain, "."))
		problems.AddIf(!valid, fmt.Sprintf("dns_search[%d]", n), "%.80q is not a domain, such as example.org", domain)
	}
}

func (o Options) validateUnsetEnvironment(problems *Problems) {
	if len(o.UnsetEnvironment) > MaxVariables {
		problems.Add("unset_environment", "must have at most %d variables", MaxVariables)
		return
	}
	for n, name := range o.UnsetEnvironment {
		problems.AddIf(!programVariableName.MatchString(name), fmt.Sprintf("unset_environment[%d]", n), "%.60q is not the name of an environment variable", name)
	}
}

func (s WorkloadSpec) validateTmpfs(problems *Problems) {
	if len(s.Tmpfs) > maxTmpfs {
		problems.Add("tmpfs", "must be at most %d", maxTmpfs)
		return
	}
	most := s.Requirements.Most().MemoryMiB
	for n, t := range s.Tmpfs {
		at, earlier := fmt.Sprintf("tmpfs[%d].", n), s
		earlier.Tmpfs, earlier.HostMounts = s.Tmpfs[:n], nil
		if t.Target != "/dev/shm" {
			VolumePlace{Target: t.Target}.Check(at, KindContainer, problems)
		}
		problem := earlier.MountProblem(t.Target, false)
		problems.AddIf(problem != "", at+"target", "%s", problem)
		problems.AddIf(t.SizeMiB < 0 || t.SizeMiB > most, at+"size_mib",
			"must be from 1 to %d, because a tmpfs counts against the memory limit; for more, raise that limit", most)
		problems.AddIf(t.Mode != "" && !tmpfsMode.MatchString(t.Mode), at+"mode", "%.20q is not a mode; use three or four octal digits, such as 0755 or 1777", t.Mode)
		problems.AddIf(t.UID < 0 || t.UID > maxAccountID, at+"uid", "must be from 0 to %d", maxAccountID)
		problems.AddIf(t.GID < 0 || t.GID > maxAccountID, at+"gid", "must be from 0 to %d", maxAccountID)
	}
}

// containerUser is USER[:GROUP], each a name in the image or a number.
var containerUser = lazyregexp.New(`^` + account + `(:` + account + `)?$`)

const account = `([A-Za-z_][A-Za-z0-9_.-]{0,31}|0|[1-9][0-9]{0,8})`

var imageReference = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9._:/@-]{0,254}$`)

func validImage(reference string) bool {
	return imageReference.MatchString(reference) && path.Clean(reference) == reference
}

// Tmpfs is a directory of a container that is kept in memory, and is empty at each start.
type Tmpfs struct {
	Target  string `json:"target" doc:"absolute path in the container"`
	SizeMiB int64  `json:"size_mib,omitempty" doc:"its size in MiB; half of the memory limit by default"`
	Mode    string `json:"mode,omitempty" doc:"permissions in octal; 1777 by default"`
	UID     int    `json:"uid,omitempty" doc:"its owner; 0 by default"`
	GID     int    `json:"gid,omitempty" doc:"its group; 0 by default"`
	Exec    bool   `json:"exec,omitempty" doc:"allow programs in it to run"`
}

// HostEntry is a line of a container's /etc/hosts.
type HostEntry struct {
	Name    string `json:"name" doc:"the host name"`
	Address string `json:"address" doc:"its IPv4 or IPv6 address"`
}
