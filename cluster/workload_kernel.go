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
	Soft int64 `json:"soft" scalar:"true" doc:"the soft limit; -1 is as much as the node allows"`
	Hard int64 `json:"hard" scalar:"true" doc:"the hard limit; -1 is as much as the node allows"`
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

// anyOf matches a whole text against patterns that are separated by white space.
func anyOf(patterns string) string { return `^(` + strings.Join(strings.Fields(patterns), "|") + `)$` }

var (
	// namespacedSysctl matches the parameters of a container's IPC and network namespaces.
	namespacedSysctl = lazyregexp.New(anyOf(`
		kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced)
		fs\.mqueue\.(msg_default|msg_max|msgsize_default|msgsize_max|queues_max)
		net\.core\.(optmem_max|somaxconn|txrehash|xfrm_\w{1,40})
		net\.(ipv4|ipv6|ipv4\.vs|ipv6\.icmp|ipv[46]\.route|mptcp|sctp|unix)\.\w{1,60}
		net\.ipv[46]\.(conf|neigh)\.(all|default|lo|eth0)\.\w{1,60}
		net\.bridge\.bridge-nf-[a-z0-9-]{1,40}
		net\.netfilter\.nf_conntrack_\w{1,60}`))

	// nodeSysctl matches parameters that have one value for the whole node, at least in some
	// kernels.
	nodeSysctl = lazyregexp.New(anyOf(`
		vm\..* fs\.file-max fs\.inotify\..*
		net\.core\.([rw]mem_(default|max)|netdev_.*|default_qdisc|bpf_.*|busy_.*)
		net\.ipv4\.(tcp_mem|udp_mem|tcp_max_orphans|tcp_low_latency|tcp_allowed_congestion_control|inet_peer_.*|route\.(max_size|gc_.*))
		net\.ipv[46]\.neigh\.default\..* net\.sctp\.sctp_[rw]?mem
		net\.netfilter\.nf_conntrack_(max|buckets|expect_max) net\.nf_conntrack_max`))

	// intrusiveSysctl matches parameters of the namespace that can answer for other addresses,
	// write to the node's log, or take memory that the container's limit does not count. They may
	// be 0.
	intrusiveSysctl = lazyregexp.New(anyOf(`
		.*\.(proxy_arp|proxy_arp_pvlan|proxy_ndp|log_martians)
		.*hash_entries .*frag6?_high_thresh .*\.unres_qlen(_bytes)? net\.ipv6\.route\.max_size`))

	// sysctlValue matches numbers, and lists and ranges of them.
	sysctlValue = lazyregexp.New(`^-?[0-9][0-9a-fx,\t -]*$`)
)

// congestionControls are the values of the only allowed parameter that takes a word. The kernel
// would load a module for any other name.
var congestionControls = []string{"bbr", "cubic", "reno"}

// PortSysctls returns the names of the parameters of the container's network interface, sorted.
func (o Options) PortSysctls() (names []string) {
	for name := range o.Sysctls {
		if strings.Contains(name, ".eth0.") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (o Options) validateSysctls(problems *Problems) {
	if len(o.Sysctls) > maxSysctls {
		problems.Add("sysctls", "must be at most %d", maxSysctls)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(o.Sysctls)) {
		switch value := o.Sysctls[name]; {
		case nodeSysctl.MatchString(name):
			problems.Add("sysctls", "%.60q applies to the whole node; remove it, and ask an operator to set it on the nodes", name)
		case !namespacedSysctl.MatchString(name):
			problems.Add("sysctls", "%.60q is not among the parameters that affect only the container, such as net.core.somaxconn; remove it, or use a virtual machine", name)
		case intrusiveSysctl.MatchString(name) && value != "0":
			problems.Add("sysctls", "%.60q would affect the node or other instances; remove it, or use a virtual machine", name)
		case name == "net.ipv4.tcp_congestion_control":
			problems.AddIf(!slices.Contains(congestionControls, value), "sysctls."+name, "%.40q is not available; use %s", value, strings.Join(congestionControls, ", "))
		case len(value) > maxSysctlValue || !sysctlValue.MatchString(value):
			problems.Add("sysctls."+name, "%.40q is not a number or a list of numbers, of at most %d bytes", value, maxSysctlValue)
		case strings.Contains(name, ".eth0.") && strings.Contains(value, ","): // the engine's separator
			problems.Add("sysctls."+name, "%.40q is not a number", value)
		case strings.HasSuffix(name, ".disable_ipv6") && !strings.Contains(name, ".lo.") && value != "0" && !o.IPv4Only:
			problems.Add("sysctls."+name, "would leave the instance with an AAAA record that does not answer; set ipv4_only: true as well")
		}
	}
}
