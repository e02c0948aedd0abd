package compose

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
)

// findLinks collects the names that links give to services.
func (t *translator) findLinks() {
	t.links = map[string][]string{}
	for _, name := range sorted(t.Services) {
		for _, link := range t.Services[name].Links {
			other, alias, _ := strings.Cut(link, ":")
			t.links[other] = append(t.links[other], alias)
		}
	}
}

func (s *service) network() {
	if !slices.Contains([]string{"", "bridge", "default"}, s.NetworkMode) {
		s.refuse("network_mode", "%.60q is not available, because each instance has its own address; remove it, and use ports, service names or an external IP, or use a VM", s.NetworkMode)
	}
	s.spec.Hostname, s.spec.IPv4Only, s.spec.DockerDNS = s.Hostname, true, true
	alias := func(k key, names ...string) {
		for _, name := range names {
			if name != "" && len(s.entry.Aliases) <= cluster.MaxAliases && !slices.ContainsFunc(s.entry.Aliases, func(other string) bool { return strings.EqualFold(name, other) }) {
				s.from("aliases", len(s.entry.Aliases), k)
				s.entry.Aliases = append(s.entry.Aliases, name)
			}
		}
	}
	alias(s.key, s.Name)
	alias(s.key.at("container_name"), s.ContainerName)
	alias(s.key.at("hostname"), s.Hostname)
	for _, name := range sorted(s.Networks) {
		network, defined := s.t.Networks[name]
		if s.t.use("networks", name); !defined {
			s.t.undefined(s.key.at("networks", name), "networks", name, sorted(s.t.Networks))
		}
		if network.EnableIPv6 != nil && *network.EnableIPv6 {
			s.spec.IPv4Only = false
		}
		if s.Networks[name] != nil {
			alias(s.key.at("networks", name, "aliases"), s.Networks[name].Aliases...)
		}
	}
	alias(s.key, s.t.links[s.Name]...)
	if docker := s.t.Name + "-" + s.Name; docker != s.entry.Name && s.ContainerName == "" && cluster.ValidAlias(docker+"-1") {
		alias(s.key, docker+"-1") // its container's name in Docker
	}

	s.spec.DNS = nonEmpty(s.DNS[:min(len(s.DNS), cluster.MaxDNSServers)])
	if len(s.DNS) > cluster.MaxDNSServers {
		s.ignore("dns", fmt.Sprintf("only the first %d servers are asked", cluster.MaxDNSServers))
	}
	s.spec.DNSSearch = nonEmpty(slices.DeleteFunc(slices.Clone(s.DNSSearch), func(domain string) bool { return domain == "." || domain == "" }))

	for _, name := range sorted(s.ExtraHosts) {
		for _, address := range s.ExtraHosts[name] {
			k := s.key.at("extra_hosts", name)
			if address == "host-gateway" {
				s.t.note(k, name, "does not resolve, because containers cannot reach their host; give the machine's address in place of host-gateway")
				continue
			}
			s.from("hosts", len(s.spec.Hosts), k)
			s.spec.Hosts = append(s.spec.Hosts, cluster.HostEntry{Name: name, Address: address})
		}
	}
}

// judgeNetworks adds a note if Docker would separate services that stay open here.
func (t *translator) judgeNetworks() {
	isolates := false
	sets := map[string][]string{} // each combination of networks that a service has
	for name := range t.active {
		if networks := sorted(t.Services[name].Networks); len(networks) > 0 && !t.isolated(name) {
			sets[key(networks).id()] = networks
		}
	}
	for _, a := range sets {
		for _, b := range sets {
			isolates = isolates || !slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
		}
	}
	for _, name := range sorted(t.Networks) {
		network, k := t.Networks[name], key{"networks", name}
		if slices.ContainsFunc(sorted(network.DriverOpts), func(option string) bool { return option != hostBinding }) && t.used[k.id()] {
			t.note(k.at("driver_opts"), "networks.driver_opts", noEffect)
		}
		switch {
		case !t.used[k.id()]:
		case !slices.Contains([]string{"", "bridge", "overlay", "default"}, network.Driver):
			t.refuse(k.at("driver"), "%.40q needs the host's network; remove it, and use ports or an external IP", network.Driver)
		case isolates:
			t.note(k, name, notIsolated)
		}
	}
}

// publishedPort is a port of an earlier service.
type publishedPort struct {
	cluster.PortSpec
	service string
	key     key
}

func (s *service) ports() {
	var keys []key
	seen, chosen := map[cluster.PortSpec]bool{}, 0
	for _, p := range s.Ports {
		k := s.key.at("ports", portName(p.Published, p.Target))
		if s.leavesToIngress(p, k) {
			continue
		}
		port, ok := s.port(p, k)
		if !ok || seen[port] { // one port may be listed for several addresses
			continue
		}
		if seen[port] = true; port.Chosen() {
			if chosen++; chosen > cluster.MaxChosenPorts {
				port.Published = port.Port
				s.t.note(k, s.Name, fmt.Sprintf("only %d ports get a free number; the others are published under their own", cluster.MaxChosenPorts))
			}
		}
		// compose-go splits a range into its ports.
		if n := len(s.spec.Ports) - 1; n >= 0 && continues(s.spec.Ports[n], port) && s.t.locate(keys[n]) == s.t.locate(k) {
			s.spec.Ports[n].Last = port.Port
			continue
		}
		s.from("ports", len(keys), k)
		s.spec.Ports, keys = append(s.spec.Ports, port), append(keys, k)
	}
	for n, port := range s.spec.Ports[:min(len(keys), cluster.MaxNamedPorts)] {
		for _, other := range s.t.published {
			if other.service != s.Name && other.Meets(port) {
				s.t.refuse(keys[n], "port %d is published by %s, too (%s); change one of the two", max(port.Published, other.Published), other.service, s.t.locate(other.key))
			}
		}
		s.t.published = append(s.t.published, publishedPort{port, s.Name, keys[n]})
	}
}

func continues(a, b cluster.PortSpec) bool {
	return a.Published != 0 && a.Protocol == b.Protocol && b.Port == a.Port+a.Count() && b.Published == a.Published+a.Count()
}

const hostBinding = "com.docker.network.bridge.host_binding_ipv4"

// defaultHostIP returns the address of ports that name none. Docker takes it from the network that
// has the service's default route.
func (s *service) defaultHostIP() (address string) {
	best := math.MinInt
	for _, name := range sorted(s.Networks) {
		priority := cmp.Or(s.Networks[name], &types.ServiceNetworkConfig{}).GatewayPriority
		if network := s.t.Networks[name]; !network.Internal && priority > best {
			best, address = priority, ""
			if value, set := network.DriverOpts[hostBinding]; set {
				address = cmp.Or(value, emptyAddress)
			}
		}
	}
	return address
}

// port translates one port, unless it must not be published.
func (s *service) port(p types.ServicePortConfig, k key) (cluster.PortSpec, bool) {
	published, err := publishedNumber(p)
	p.HostIP = cmp.Or(p.HostIP, s.defaultHostIP())
	host, badHost := hostAddress(p)
	switch {
	case err != nil:
		s.t.refuse(k, "%.40q is not a port; use a number from 1 to 65535", p.Published)
	case p.HostIP == emptyAddress:
		s.t.refuse(k, "the address to publish the port on is empty; set it to 127.0.0.1 to keep the port private, or to 0.0.0.0 to publish it to everybody")
	case badHost != nil:
		s.t.refuse(k, "%.60q is not an IP address; correct or remove host_ip", p.HostIP)
	case host.IsLoopback():
		s.t.note(k, fmt.Sprintf("%s-1 %d", s.entry.Name, p.Target), "ports on a loopback address are not published; reach them with `ciao port-forward INSTANCE PORT`")
	default:
		address := cluster.AtCNCI
		switch {
		case s.publish.onIngress && !host.IsUnspecified():
			s.t.refuse(k, "`publish: ingress` opens the port on all addresses of the ingress nodes; remove %s, or use 127.0.0.1 to keep the port private", host)
		case s.publish.onIngress && published == 0:
			s.t.refuse(k, "`publish: ingress` needs a fixed port number; write \"%d:%[1]d\"", p.Target)
		case s.publish.onIngress:
			address = cluster.AtIngress
		case !host.IsUnspecified():
			s.t.note(k, p.HostIP, "ports are published at the address of the tenant's CNCI instead, for everybody who can reach that address")
		}
		if s.t.isolated(s.Name) {
			s.t.note(k, s.Name, "unlike in Docker, ports are published to everybody even on internal networks; remove the ports to keep the service private")
		}
		s.noteBypass(p, k)
		return cluster.PortSpec{Port: int(p.Target), Protocol: portProtocol(p), Address: address, Published: published}, true
	}
	return cluster.PortSpec{}, false
}
