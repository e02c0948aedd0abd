package cluster

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Ulimit is a resource limit of a container's processes; see setrlimit(2).
type Ulimit struct {
	Soft int64 `json:"soft" scalar:"true" doc:"-1 is unlimited"`
	Hard int64 `json:"hard" scalar:"true" doc:"-1 is unlimited"`
}

// NoUlimit is the value of a [Ulimit] that limits nothing.
const NoUlimit = -1

const (
	maxUlimits     = 16
	maxSysctls     = 32
	maxSysctlValue = 256
)

var ulimitNames = strings.Fields(`as core cpu data fsize locks memlock msgqueue nice nofile nproc
	rss rtprio rttime sigpending stack`)

// unprivilegedUlimits are the highest values that cannot harm other instances. Higher scheduling
// priorities take CPU time from them. Queued messages and signals are counted by UID for the whole
// node. What the other limits allow is bounded by the instance's cgroup.
var unprivilegedUlimits = map[string]uint64{"rtprio": 0, "nice": 20, "msgqueue": 819200, "sigpending": 1 << 16}

// PrivilegedUlimits returns the names of the limits that need the tenant's permission, sorted.
func (o Options) PrivilegedUlimits() (names []string) {
	for name, limit := range o.Ulimits {
		if most, bounded := unprivilegedUlimits[name]; bounded && uint64(limit.Hard) > most {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (o Options) validateUlimits(problems *Problems) {
	if len(o.Ulimits) > maxUlimits {
		problems.Add("ulimits", "must be at most %d", maxUlimits)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(o.Ulimits)) {
		switch at, limit := "ulimits."+name, o.Ulimits[name]; {
		case !slices.Contains(ulimitNames, name):
			problems.Add("ulimits", "%.40q is not a resource limit; use %s", name, strings.Join(ulimitNames, ", "))
		case min(limit.Soft, limit.Hard) < NoUlimit:
			problems.Add(at, "must be from 0 to %d, or -1 for unlimited", int64(math.MaxInt64))
		case uint64(limit.Soft) > uint64(limit.Hard):
			problems.Add(at, "the soft limit is above the hard limit; raise hard, or lower soft")
		case limit.Soft == 0 && slices.Contains([]string{"as", "nofile", "stack"}, name):
			problems.Add(at, "no program can start with a soft limit of 0; give both soft and hard")
		}
	}
}

// allowedSysctl matches the parameters of a container's IPC and network namespaces that affect only
// the container. It leaves out those that change which addresses the container claims (ARP, router
// advertisements, temporary addresses), write to the node's log, or size the node's tables.
var allowedSysctl = lazyregexp.New(`^(` + strings.Join(strings.Fields(`
	kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced)
	fs\.mqueue\.(msg_default|msg_max|msgsize_default|msgsize_max|queues_max)
	net\.core\.somaxconn
	net\.unix\.max_dgram_qlen
	net\.ipv4\.tcp_(abort_on_overflow|dsack|ecn|fastopen|fin_timeout|keepalive_(intvl|probes|time))
	net\.ipv4\.tcp_(max_syn_backlog|mtu_probing|no_metrics_save|notsent_lowat|orphan_retries)
	net\.ipv4\.tcp_(retries[12]|rfc1337|[rw]mem|sack|slow_start_after_idle|syn(ack)?_retries)
	net\.ipv4\.tcp_(syncookies|timestamps|tw_reuse|window_scaling)
	net\.ipv4\.ip_(default_ttl|forward|local_port_range|local_reserved_ports|no_pmtu_disc)
	net\.ipv4\.(ip_unprivileged_port_start|ping_group_range|icmp_echo_ignore_(all|broadcasts))
	net\.ipv[46]\.ip_nonlocal_bind
	net\.ipv[46]\.conf\.(all|default|lo)\.(accept_redirects|accept_source_route|forwarding)
	net\.ipv4\.conf\.(all|default|lo)\.(route_localnet|rp_filter|send_redirects|src_valid_mark)
	net\.ipv6\.(bindv6only|conf\.(all|default|lo)\.disable_ipv6)`), "|") + `)$`)

// sysctlValue matches numbers, and lists and ranges of them. No allowed parameter takes a word.
var sysctlValue = lazyregexp.New(`^-?[0-9][0-9a-fx,\t -]*$`)

func (o Options) validateSysctls(problems *Problems) {
	if len(o.Sysctls) > maxSysctls {
		problems.Add("sysctls", "must be at most %d", maxSysctls)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(o.Sysctls)) {
		switch value := o.Sysctls[name]; {
		case strings.HasPrefix(name, "vm.") || slices.Contains([]string{"fs.file-max", "net.core.rmem_max", "net.core.wmem_max"}, name) || strings.HasPrefix(name, "fs.inotify."):
			problems.Add("sysctls", "%.60q applies to the whole node; remove it, and ask an operator to set it on the nodes", name)
		case !allowedSysctl.MatchString(name):
			problems.Add("sysctls", "%.60q is not among the parameters that affect only the container, such as net.core.somaxconn; remove it, or use a virtual machine", name)
		case len(value) > maxSysctlValue || !sysctlValue.MatchString(value):
			problems.Add("sysctls."+name, "%.40q is not a number or a list of numbers, of at most %d bytes", value, maxSysctlValue)
		case strings.HasSuffix(name, ".disable_ipv6") && !strings.Contains(name, ".lo.") && value != "0" && !o.IPv4Only:
			problems.Add("sysctls."+name, "would leave the instance with an AAAA record that does not answer; set ipv4_only: true as well")
		}
	}
}
