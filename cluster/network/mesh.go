package network

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// Mesh is the wanted state of a machine's links to the cluster's other machines.
type Mesh struct {
	Encryption cluster.Encryption
	// Members are the addresses that may use the cluster's internal ports. Without any, all may.
	Members []netip.Addr
	Peers   []cluster.MeshPeer // may include the machine itself
	// Leaderless opens the store's port to all. Members is then possibly outdated, and the store
	// needs its quorum before anybody can correct that.
	Leaderless bool
	// Blocked means that Encryption is not known. WireGuard stays as it is, and no clear text
	// passes.
	Blocked bool
}

// MeshNetwork keeps a machine's links as wanted. Calls are made one at a time.
type MeshNetwork interface {
	// Apply converges on wanted, and returns the machine's public key if it needs one. If wanted
	// encrypts and WireGuard fails, the tunnels carry nothing.
	Apply(ctx context.Context, wanted Mesh) (key string, err error)
	// Unreached returns the peers that do not answer a full-size packet through WireGuard.
	Unreached(ctx context.Context, peers []netip.Addr) ([]netip.Addr, error)
}

// WireGuardOverhead is how many bytes WireGuard over IPv4 adds to a packet: the IPv4 and UDP
// headers, its own header, and the authentication tag.
const WireGuardOverhead = 20 + 8 + 16 + 16

// WireGuardLink is the name of a node's WireGuard device in the machine's namespace.
func WireGuardLink(cluster, node string) string { return "cv" + digest(cluster+"/"+node) }

// MeshTable is the name of the tables that guard a machine's internal ports.
func MeshTable(cluster string) string { return "ciao_" + cluster + "_members" }

// ClearText names the rules that drop unencrypted tunnel packets.
const ClearText = "clear-text"

// MeshSite is what [MeshTables] needs in addition to the wanted state.
type MeshSite struct {
	Cluster string
	Link    string // the WireGuard device
	// Guarded limits the internal ports to members. Otherwise the operator's firewall decides.
	Guarded bool
	// TCP ports; zero is none
	MovePort, StorePort uint16
}

// MeshTables returns the IPv4 and the IPv6 table. They only drop, so they never open what another
// firewall closes.
func MeshTables(site MeshSite, wanted Mesh) (tables []Table) {
	if wanted.Blocked {
		wanted.Encryption = cluster.EncryptionOn
	}
	vxlan := fmt.Sprintf(`udp dport %d `, VXLANPort)
	for _, family := range []struct {
		name, kind string
		has        func(netip.Addr) bool
	}{{"ip", "ipv4_addr", netip.Addr.Is4}, {"ip6", "ipv6_addr", netip.Addr.Is6}} {
		members := Set{Name: "members", Type: family.kind, Elements: map[string]bool{}}
		for _, address := range wanted.Members {
			if address = address.Unmap().WithZone(""); family.has(address) {
				members.Elements[address.String()] = true
			}
		}
		input := Chain{Name: "input", Type: "filter", Hook: "input", Priority: priorityFilter, Policy: "accept",
			Rules: []Rule{{"loopback", `iifname "lo" accept`}}}
		if wanted.Encryption == cluster.EncryptionOn {
			input.Rules = append(input.Rules, Rule{ClearText, vxlan + `iifname != ` + quoted(site.Link) + ` counter drop`})
		}
		for _, port := range site.guardedPorts(wanted) {
			input.Rules = append(input.Rules, Rule{Stranger, port + family.name + ` saddr != @members counter drop`})
		}
		table := Table{ID: TableID{family.name, MeshTable(site.Cluster)}, Sets: []Set{members}, Chains: []Chain{input}}
		if wanted.Encryption.Encrypts() { // in case another program removes the routing rule
			table.Chains = append(table.Chains, Chain{Name: "output", Type: "filter", Hook: "output", Priority: priorityFilter, Policy: "accept",
				Rules: []Rule{{ClearText, vxlan + `oifname != ` + quoted(site.Link) + ` oifname != "lo" counter drop`}}})
		}
		tables = append(tables, table)
	}
	return tables
}

// guardedPorts returns matches for the packets that only members may send. Of VXLAN they cover the
// echoes, because the table of the tunnels admits other keys only from the nodes of their subnet.
func (s MeshSite) guardedPorts(wanted Mesh) (matches []string) {
	if !s.Guarded || len(wanted.Members) == 0 {
		return nil
	}
	matches = []string{fmt.Sprintf(`udp dport %d @th,96,24 0 `, VXLANPort)}
	if wanted.Encryption != "" {
		matches = append(matches, fmt.Sprintf(`udp dport %d `, cluster.WireGuardPort))
	}
	if wanted.Leaderless {
		s.StorePort = 0
	}
	for _, port := range []uint16{s.MovePort, s.StorePort} {
		if port != 0 {
			matches = append(matches, fmt.Sprintf(`tcp dport %d tcp flags & (syn|ack) == syn `, port))
		}
	}
	return matches
}

// clampSegments makes new TCP connections between nodes leave room for WireGuard. The instances
// keep their MTU, because a running VM cannot be given another one. The kernel answers their other
// large packets with ICMP, or fragments them inside the encrypted tunnel.
func clampSegments(table Table, underlayMTU int) Table {
	const ipv4Header, ipv6Header, tcpHeader = 20, 40, 20
	room := underlayMTU - WireGuardOverhead - Overhead - tcpHeader
	clamp := func(tcp string, size int) Rule {
		return Rule{"segments", fmt.Sprintf(`%s @th,110,1 != 0 oifname "cx*" tcp option maxseg size set %d`, tcp, size)}
	}
	forward := &table.Chains[slices.IndexFunc(table.Chains, func(c Chain) bool { return c.Name == "forward" })]
	forward.Rules = append(forward.Rules, clamp("ip protocol tcp", room-ipv4Header), clamp("ip6 nexthdr tcp", room-ipv6Header))
	return table
}
