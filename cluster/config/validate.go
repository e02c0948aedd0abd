package config

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

func (c *Cluster) validate() cluster.Problems {
	var problems cluster.Problems
	problems.AddIf(!cluster.ValidName(c.Name), "name", "%q is not a name; use lower-case letters, digits and hyphens", c.Name)
	problems.AddIf(outside(c.TimeScale, 1, 100), "time_scale", "must be from 1 to 100")
	c.validatePaths(&problems)
	c.validateAddresses(&problems)
	c.validateAmounts(&problems)
	c.Storage.Ceph.validate(&problems)
	c.Storage.Filesystems.Check("storage.filesystems", &problems)
	problems.AddIf(c.Storage.Filesystems == cluster.StorageCeph && c.Storage.Ceph.Pool == "",
		"storage.filesystems", "is ceph, but no pool is set; set storage.ceph.pool, or remove this key")
	problems.AddIf(c.Launcher.Hostname != "" && !cluster.ValidHostname(c.Launcher.Hostname),
		"launcher.hostname", "%q is not a host name; use at most 253 letters, digits, hyphens and dots", c.Launcher.Hostname)
	problems.AddLabels("launcher.labels", c.Launcher.Labels)
	c.Controller.Store.validate(&problems)
	problems.AddIf(c.Controller.Store.Memory && c.Storage.Ceph.Pool != "",
		"controller.store.memory", "cannot be combined with storage.ceph, whose disks would be orphaned by a restart; remove one of the two")
	c.Web.validate(&problems)
	c.Ingress.validate(&problems)
	c.Edge.validate(&problems)
	for i, role := range c.Launcher.Roles {
		problems.AddIf(role != string(cluster.Compute) && role != string(cluster.Network), fmt.Sprintf("launcher.roles[%d]", i), "%q is not a role of a node; use compute or network", role)
	}
	c.Launcher.validateKinds(&problems)
	c.Launcher.validateCPUModel(&problems)
	if problem := cluster.PlacementPolicy(c.Scheduler.Placement).Problem(); problem != "" {
		problems.Add("scheduler.placement", "%s", problem)
	}
	switch c.LogLevel {
	case "debug", "info", "warn", "error":
	default:
		problems.Add("log_level", "%q is not a level; use debug, info, warn or error", c.LogLevel)
	}
	return problems
}

var cephName = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$`)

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
	if public := c.Network.Public(); c.Network.PublicAddress != "" {
		problems.AddIf(!public.Is4() || !public.IsGlobalUnicast(), "network.public_address", "%q is not an IPv4 address such as 203.0.113.7", c.Network.PublicAddress)
		problems.AddIf(c.Network.Isolated || c.Network.Address != "", "network.public_address",
			"it is translated to the first address of network.underlay; remove network.address and network.isolated")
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
	c.Network.validateProxy(problems)
}

func (n Network) validateProxy(problems *cluster.Problems) {
	// The message does not repeat the URL, which may contain a password.
	problems.AddIf(n.Proxy != "" && !validProxy(n.Proxy), "network.proxy",
		"must be http://[USER:PASSWORD@]HOST[:PORT], or the same with https; percent-encode special characters in the password")
	problems.AddIf(n.Proxy == "" && len(n.NoProxy) > 0, "network.no_proxy", "has no effect without network.proxy; set that, or remove this")
	for i, entry := range n.NoProxy {
		_, noAddress := netip.ParseAddr(entry)
		_, noPrefix := netip.ParsePrefix(entry)
		domain := strings.TrimPrefix(strings.TrimPrefix(entry, "*."), ".")
		problems.AddIf(noAddress != nil && noPrefix != nil && !cluster.ValidHostname(domain),
			fmt.Sprintf("network.no_proxy[%d]", i), "must be one domain, address or prefix, such as example.org or 10.0.0.0/8")
	}
}

func validProxy(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || len(u.Path) > 1 || strings.ContainsAny(text, "?#") {
		return false
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	return u.Port() == "" || err == nil && port > 0
}

func checkPrefixes(key string, prefixes []string, problems *cluster.Problems) {
	for i, prefix := range prefixes {
		if _, err := netip.ParsePrefix(prefix); err != nil {
			problems.Add(fmt.Sprintf("%s[%d]", key, i), "%q is not a prefix, such as 10.0.0.0/8", prefix)
		}
	}
}

func (c *Cluster) validateAmounts(problems *cluster.Problems) {
	problems.AddIf(outside(c.Scheduler.CPURatio, 0.1, 1000), "scheduler.cpu_ratio", "must be from 0.1 to 1000")
	problems.AddIf(outside(c.Scheduler.MemoryRatio, 0.1, 16), "scheduler.memory_ratio", "must be from 0.1 to 16")
	problems.AddIf(outside(c.Scheduler.DiskRatio, 0.1, 16), "scheduler.disk_ratio", "must be from 0.1 to 16")
	problems.AddIf(c.Launcher.MaxParallelStarts < 0 || c.Launcher.MaxParallelStarts > 1024, "launcher.max_parallel_starts", "must be from 0 to 1024")
	problems.AddIf(c.Controller.MaxImage < 1 || c.Controller.MaxImage > 16<<20, "controller.max_image_mib", "must be from 1 to %d", 16<<20)
	keep := c.Controller.KeepsDeleted()
	problems.AddIf(keep < 0 || keep > 365*24*time.Hour, "controller.keep_deleted", "must be from 0 to 8760h")
	problems.AddIf(c.Launcher.ImageCacheMiB < 1, "launcher.image_cache_mib", "must be at least 1")
	problems.AddIf(c.Launcher.MovePort < 1 || c.Launcher.MovePort > 65535, "launcher.move_port", "must be from 1 to 65535")
	problems.AddIf(c.Launcher.MoveBandwidthMiB < 0 || c.Launcher.MoveBandwidthMiB > 1<<20, "launcher.move_bandwidth_mib", "must be from 0 (no limit) to %d", 1<<20)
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

// outside reports whether a number is out of a range. NaN, which YAML can express, always is.
func outside(value, low, high float64) bool { return !(value >= low && value <= high) }
