package network

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Overhead is how many bytes VXLAN over IPv4 adds to a frame: Ethernet, IPv4, UDP and VXLAN headers
// (RFC 7348).
const Overhead = 14 + 20 + 8 + 8

// Site is what an image needs in addition to the wanted state.
type Site struct {
	Cluster  string
	Underlay netip.Prefix // the namespace's own address on the underlay
	// Public is the address at which other nodes reach a node behind NAT; otherwise it is invalid.
	Public netip.Addr
	// Underlay6 are the underlay's IPv6 prefixes. Without any, tenants' IPv6 ends at the CNCI.
	Underlay6 []netip.Prefix
	MTU       int // of a node's underlay
	// Control are the addresses that the launcher connects to from the node's namespace. Answers
	// from others are dropped.
	Control []netip.AddrPort
	// MovePort is the TCP port on which all nodes receive moves in their namespaces; zero is none.
	MovePort uint16
	// Machine says that a node's address is the machine's own. Its tunnels then end in the
	// machine's namespace, where TunnelTable guards them.
	Machine bool
}

// Address returns the address by which other nodes know a node.
func (s Site) Address() netip.Addr { return cmp.Or(s.Public, s.Underlay.Addr()) }

// Source returns the source address of a node's tunnel packets. Behind NAT it is invalid, and the
// route chooses: the local address for clear text, and the public one inside WireGuard.
func (s Site) Source() netip.Addr {
	if s.Public.IsValid() {
		return netip.Addr{}
	}
	return s.Underlay.Addr()
}

// DesiredNodeState returns what a node's namespace should contain. The error, of class
// cluster.ErrInvalid, lists all contradictions.
func DesiredNodeState(site Site, wanted Node) (Image, error) {
	if err := wanted.Check(); err != nil {
		return Image{}, err
	}
	image := NewImage()
	image.settle()
	peers, subnets := map[string]bool{}, map[string]Subnet{}
	for _, subnet := range wanted.Subnets {
		image.addSubnet(site, subnet.without(site.Address()), peers)
		subnets[subnet.ID] = subnet
	}
	allowed := newAllowed()
	for _, port := range wanted.Ports {
		if port.Kind == Gateway {
			image.addGateway(site, port, subnets[port.Subnet].Gateway)
			allowed.addGateway(subnets[port.Subnet], site.Address())
			continue
		}
		if port.Kind == Forwarder {
			image.addForwarder(site, port)
			continue
		}
		image.addPort(site, port)
		if subnets[port.Subnet].KnowsGroupsOf(port) {
			allowed.add(port)
		}
	}
	ports := portsTable(allowed)
	if wanted.Encrypted {
		ports = clampSegments(ports, site.MTU)
	}
	image.addTable(filterPorts(ports, wanted))
	if site.Machine {
		image.addTable(tunnelTable(site.Cluster, peers))
		peers = nil
		image.Links[EchoLink] = Link{Name: EchoLink, Kind: LinkVXLAN, Alias: Mark(site.Cluster, "echo", ""), MTU: site.MTU - Overhead, Up: true,
			Local: site.Source(), Port: VXLANPort}
		image.Addresses[Address{EchoLink, netip.PrefixFrom(EchoAddress, 32)}] = true
	}
	image.addTable(nodeTable(peers, site.Control, site.MovePort, wanted.Ingress && !site.Machine))
	return image, nil
}

// DesiredCNCIState returns what a CNCI's namespace should contain.
func DesiredCNCIState(site Site, wanted CNCI) (Image, error) {
	var problems cluster.Problems
	checkSubnet(&problems, "subnet", wanted.Subnet)
	for i, prefix := range wanted.Blocked {
		if !prefix.IsValid() {
			problems.Add(fmt.Sprintf("blocked[%d]", i), "must be a prefix")
		}
	}
	checkHosts(&problems, wanted)
	checkPorts(&problems, wanted.Endpoints)
	checkMappings(&problems, wanted)
	checkServices(&problems, wanted)
	for _, link := range wanted.Forwarders {
		problems.AddIf(!link.Is4() || !wanted.Subnet.hosts(link), "forwarders", "%s is not an IPv4 host address of %s", link, wanted.Subnet.ID)
	}
	if err := problems.Err(); err != nil {
		return Image{}, err
	}
	image := NewImage()
	image.settle()
	image.Settings["net/ipv4/ip_forward"] = "1"
	image.Settings["net/ipv6/conf/all/forwarding"] = "1"
	image.Addresses[Address{SubnetLink, netip.PrefixFrom(wanted.Subnet.Gateway, wanted.Subnet.Prefix.Bits())}] = true
	if wanted.Subnet.Prefix6.IsValid() {
		image.Addresses[Address{SubnetLink, netip.PrefixFrom(wanted.Subnet.Gateway6, wanted.Subnet.Prefix6.Bits())}] = true
	}
	for _, m := range wanted.Mappings {
		image.Addresses[Address{Underlay, netip.PrefixFrom(m.External, m.External.BitLen())}] = true
	}
	for _, s := range wanted.Services { // so that the kernel answers ARP for it
		image.Addresses[Address{SubnetLink, netip.PrefixFrom(s.Address, s.Address.BitLen())}] = true
	}
	views := wanted.Views()
	image.addTable(filterRouted(redirectAliases(wanted.withForwarders(gatewayTable(wanted, site.Underlay)), wanted.Subnet.Gateway, views), wanted.Subnet))
	image.addTable(filterRouted(redirectAliases(gatewayTable6(wanted, site.Underlay6), wanted.Subnet.Gateway6, views), wanted.Subnet))
	return image, nil
}

// settle adds the settings that leave all frames to our tables and bridges: the kernel gives links
// no IPv6 of its own, does not send bridged frames through the IP tables, and answers for an
// address only on the link that has it.
func (i *Image) settle() {
	for _, name := range []string{
		"net/bridge/bridge-nf-call-arptables", "net/bridge/bridge-nf-call-ip6tables", "net/bridge/bridge-nf-call-iptables",
		"net/ipv4/ip_forward", "net/ipv6/conf/all/forwarding", "net/ipv4/conf/all/accept_redirects",
		// each of the two would be enough to send redirects
		"net/ipv4/conf/all/send_redirects", "net/ipv4/conf/default/send_redirects",
	} {
		i.Settings[name] = "0"
	}
	for _, name := range []string{
		"net/ipv6/conf/all/disable_ipv6", "net/ipv6/conf/default/disable_ipv6", "net/ipv4/conf/all/arp_ignore",
	} {
		i.Settings[name] = "1"
	}
}

// addSubnet adds a subnet, and those who may send for it to the peers.
func (i *Image) addSubnet(site Site, subnet Subnet, peers map[string]bool) {
	mark := Mark(site.Cluster, "subnet", subnet.ID)
	bridge := Link{Name: BridgeName(subnet.ID), Kind: LinkBridge, Alias: mark, MTU: site.MTU - Overhead, Up: true}
	i.Links[bridge.Name] = bridge
	tunnel := Link{Name: VXLANName(subnet.ID), Kind: LinkVXLAN, Alias: mark, MTU: site.MTU - Overhead, Up: true,
		Master: bridge.Name, Key: subnet.Key, Local: site.Source(), Port: VXLANPort}
	i.Links[tunnel.Name] = tunnel
	for _, neighbour := range subnet.Neighbours {
		i.Forwards[Forward{tunnel.Name, neighbour.MAC, neighbour.Node}] = true
	}
	for _, peer := range subnet.Peers {
		peers[peerElement(peer, subnet.Key)] = true
		i.Forwards[Forward{tunnel.Name, FloodMAC, peer}] = true
	}
}

func (i *Image) addPort(site Site, port Port) {
	link := Link{Name: NodeEnd(port.Instance), Kind: LinkTap, Alias: Mark(site.Cluster, "instance", port.Instance),
		MTU: site.MTU - Overhead, Up: true, Master: BridgeName(port.Subnet)}
	if port.Kind == Veth {
		link.Kind = LinkVeth
		link.Peer = Peer{Name: EngineEnd(port.Instance), MAC: port.MAC, Ingress: port.Ingress}
	}
	i.Links[link.Name] = link
}

// addGateway adds the port of a CNCI.
func (i *Image) addGateway(site Site, port Port, gateway netip.Addr) {
	link := Link{Name: GatewayEnd(port.Instance), Kind: LinkVeth, Alias: Mark(site.Cluster, "cnci", port.Instance),
		MTU: site.MTU - Overhead, Up: true, Master: BridgeName(port.Subnet)}
	link.Peer = Peer{Name: SubnetLink, MAC: MACOf(gateway).String(), CNCI: port.Instance}
	i.Links[link.Name] = link
}

func (i *Image) addTable(table Table) { i.Tables[table.ID] = table }

// without removes the node itself from its peers, because its own frames would come back.
func (s Subnet) without(own netip.Addr) Subnet {
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), func(peer netip.Addr) bool { return peer == own })
	s.Neighbours = slices.DeleteFunc(slices.Clone(s.Neighbours), func(n Neighbour) bool { return n.Node == own })
	return s
}

// peerElement is a peer together with a network that it may send for.
func peerElement(peer netip.Addr, key uint32) string {
	return peer.String() + " . " + netip.AddrFrom4([4]byte{byte(key >> 16), byte(key >> 8), byte(key)}).String()
}

func quoted(name string) string { return `"` + name + `"` }

// Check lists all contradictions. The error is of class cluster.ErrInvalid.
func (wanted Node) Check() error {
	var problems cluster.Problems
	subnets, keys := map[string]bool{}, map[uint32]bool{}
	for i, subnet := range wanted.Subnets {
		path := fmt.Sprintf("subnets[%d]", i)
		checkSubnet(&problems, path, subnet)
		if subnets[subnet.ID] || keys[subnet.Key] {
			problems.Add(path, "has the id or the key of another subnet")
		}
		subnets[subnet.ID], keys[subnet.Key] = true, true
	}
	ports := map[string]bool{}
	for i, port := range wanted.Ports {
		path := fmt.Sprintf("ports[%d]", i)
		checkPort(&problems, path, port)
		if !subnets[port.Subnet] {
			problems.Add(path+".subnet", "%q is not one of the subnets", port.Subnet)
		}
		if ports[port.Instance] {
			problems.Add(path+".instance", "%q already has a port", port.Instance)
		}
		ports[port.Instance] = true
	}
	return problems.Err()
}

func checkSubnet(problems *cluster.Problems, path string, subnet Subnet) {
	if subnet.ID == "" {
		problems.Add(path+".id", "must not be empty")
	}
	if subnet.Key == 0 || subnet.Key >= 1<<24 {
		problems.Add(path+".key", "must be from 1 to 16777215")
	}
	if !subnet.Prefix.IsValid() || !subnet.Prefix.Addr().Is4() {
		problems.Add(path+".prefix", "must be an IPv4 prefix")
	} else if !subnet.Gateway.Is4() || !subnet.Prefix.Contains(subnet.Gateway) {
		problems.Add(path+".gateway", "must be an address of %s", subnet.Prefix)
	}
	checkSubnet6(problems, path, subnet)
	for i, peer := range subnet.Peers {
		if !peer.Is4() {
			problems.Add(fmt.Sprintf("%s.peers[%d]", path, i), "must be an IPv4 address")
		}
	}
	checkNeighbours(problems, path, subnet.Neighbours)
}

func checkSubnet6(problems *cluster.Problems, path string, subnet Subnet) {
	switch {
	case !subnet.Prefix6.IsValid() && !subnet.Gateway6.IsValid():
	case !subnet.Prefix6.IsValid() || !subnet.Prefix6.Addr().Is6() || subnet.Prefix6.Bits() != 64:
		problems.Add(path+".prefix6", "must be an IPv6 prefix of 64 bits")
	case !subnet.Prefix6.Contains(subnet.Gateway6):
		problems.Add(path+".gateway6", "must be an address of %s", subnet.Prefix6)
	}
}

// checkNeighbours checks that each MAC is there once, because the kernel has one entry for it.
func checkNeighbours(problems *cluster.Problems, path string, neighbours []Neighbour) {
	macs := make(map[string]bool, len(neighbours))
	for i, neighbour := range neighbours {
		path := fmt.Sprintf("%s.neighbours[%d]", path, i)
		checkMAC(problems, path, neighbour.MAC)
		if neighbour.MAC == FloodMAC {
			problems.Add(path+".mac", "must not be %s, which stands for all other MACs", FloodMAC)
		}
		if !neighbour.Node.Is4() {
			problems.Add(path+".node", "must be an IPv4 address")
		}
		if macs[neighbour.MAC] {
			problems.Add(path+".mac", "%s is on another node as well; name each MAC once", neighbour.MAC)
		}
		macs[neighbour.MAC] = true
	}
}

// checkHosts refuses names that are not DNS labels (RFC 1035, RFC 1123), because they are written
// into a server's files.
func checkHosts(problems *cluster.Problems, wanted CNCI) {
	if !domainName.MatchString(wanted.Domain) || len(wanted.Domain) > 200 {
		problems.Add("domain", "%q is not a DNS domain", wanted.Domain)
	}
	for i, host := range wanted.Endpoints {
		path := fmt.Sprintf("hosts[%d]", i)
		if !hostName.MatchString(host.Name) {
			problems.Add(path+".name", "%q is not a host name (letters, digits and inner hyphens, at most 63)", host.Name)
		}
		checkMAC(problems, path, host.MAC)
		for j, address := range host.Addresses {
			if !wanted.Subnet.hosts(address) {
				problems.Add(fmt.Sprintf("%s.addresses[%d]", path, j), "%s is not a host's address of %s", address, wanted.Subnet.ID)
			}
		}
	}
}

// hosts reports whether a host can have the address.
func (s Subnet) hosts(address netip.Addr) bool {
	return (s.Prefix.Contains(address) || s.Prefix6.Contains(address)) && address != s.Gateway && address != s.Gateway6
}

var (
	hostName   = lazyregexp.New(`^[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?$`)
	domainName = lazyregexp.New(`^[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?(\.[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?)*$`)
)

// checkMAC requires the canonical form, because elements of sets are compared as text.
func checkMAC(problems *cluster.Problems, path, text string) {
	if mac, err := net.ParseMAC(text); err != nil || len(mac) != 6 || mac.String() != text || mac[0]&1 != 0 {
		problems.Add(path+".mac", "%q is not a unicast MAC such as 02:00:ac:10:00:02", text)
	}
}

func checkPort(problems *cluster.Problems, path string, port Port) {
	if port.Instance == "" {
		problems.Add(path+".instance", "must not be empty")
	}
	switch port.Kind {
	case Gateway:
		return
	case Veth, Tap, Forwarder:
	default:
		problems.Add(path+".kind", "%q is not veth, tap or gateway", port.Kind)
	}
	checkMAC(problems, path, port.MAC)
	for i, address := range port.Addresses {
		if !address.IsValid() || address.Is4In6() || address.Zone() != "" {
			problems.Add(fmt.Sprintf("%s.addresses[%d]", path, i), "must be an IPv4 or an IPv6 address")
		}
	}
}
