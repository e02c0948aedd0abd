// Package network defines the wanted network of a node or a CNCI, and computes the steps from the
// present state to the wanted one. When Apply returns without an error, every wanted port works,
// sends only with its own addresses, and reaches only its own subnet. Start reading at
// [NodeNetwork] and [Plan]; package kernel implements them.
package network

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/securitygroup"
)

// Node is the wanted network of one node.
type Node struct {
	// Revision orders states from several goroutines. A state with a lower revision than an earlier
	// one is not applied, and its caller waits for the newer state. Among equal revisions the last
	// call wins; a caller with one goroutine can use zero.
	Revision uint64
	Subnets  []Subnet
	Ports    []Port
	Ingress  bool // the node serves the ingress, whose ports an isolated node must open
	// Encrypted means that the tunnels run through WireGuard, which takes a part of the MTU.
	Encrypted bool
}

// Subnet is a tenant's subnet on a node: one bridge and one VXLAN device (RFC 7348). Entries about
// the node itself are ignored.
type Subnet struct {
	ID      string
	Tenant  string
	Key     uint32 // VXLAN network identifier
	Prefix  netip.Prefix
	Gateway netip.Addr
	// beside Prefix; it and Gateway6 are invalid if the subnet has no IPv6
	Prefix6  netip.Prefix
	Gateway6 netip.Addr
	Peers    []netip.Addr // underlay addresses of the nodes that have the subnet
	// instances on those nodes, and the gateway; frames for unknown MACs go to all Peers
	Neighbours []Neighbour
	Policy     securitygroup.Policy
}

// Neighbour is an instance, or the gateway, on another node. Frames for it go straight to that
// node.
type Neighbour = cluster.Neighbour

// PortKind says what uses the port.
type PortKind string

// Kinds of ports.
const (
	// containers and processes: one end is in the node's namespace, the other where the carrier
	// looks for it
	Veth PortKind = "veth"
	Tap  PortKind = "tap" // virtual machines
	// The subnet's CNCI, which routes and so may send with any address. The other end is SubnetLink
	// in the CNCI's namespace. MAC and Addresses are ignored, because they are the gateway's.
	Gateway PortKind = "gateway"
	// The forwarder of an ingress link, which sends with its clients' addresses. The other end is
	// SubnetLink in the forwarder's namespace.
	Forwarder PortKind = "forwarder"
)

// Port is an instance's connection to its subnet.
type Port struct {
	Instance  string
	Subnet    string
	Kind      PortKind
	Ingress   bool // a Forwarder, or a Veth whose other end is in the ingress proxy's namespace
	MAC       string
	Addresses []netip.Addr
	// Grouped marks an instance that started with security groups. It can send nothing unless
	// Subnet.KnowsGroupsOf is true.
	Grouped bool
}

// Unavailable says what failed, in the class cluster.ErrUnavailable. It returns nil if err is nil.
func Unavailable(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w: %w", what, cluster.ErrUnavailable, err)
}

// NodeFacts is what a node has to know of its network.
type NodeFacts struct {
	Underlay netip.Addr // at which other nodes reach this one
	MTU      int        // of the tenants' ports
}

// NodeNetwork keeps the network of one node as wanted.
//
// Frames are filtered before the first one can pass a new port. Everything that is made carries the
// mark of its cluster and node, so Remove, and a repair after a crash, find all of it and touch
// nothing else.
type NodeNetwork interface {
	// Apply converges on wanted. It can be called from many goroutines and returns after a pass
	// with this state or a later one. The first call waits for an address on the underlay. After an
	// error the next call continues. Errors are of class cluster.ErrInvalid (the wanted state
	// contradicts itself), cluster.ErrUnavailable (a problem of the underlay or the kernel; a retry
	// may help) or cluster.ErrConflict (something in the way is not ours).
	Apply(ctx context.Context, wanted Node) (NodeFacts, error)
	// Remove removes everything of this node, also what a crash left.
	Remove(ctx context.Context) error
}

// Listener is a NodeNetwork that notices when guests ask for their address.
type Listener interface {
	// Heard returns the virtual machines whose guests have asked for or used their address since
	// the last call. Errors are of class cluster.ErrUnavailable.
	Heard(ctx context.Context) (instances []string, err error)
}

// CNCI is the wanted network of one CNCI.
type CNCI struct {
	Subnet    Subnet // Peers and Neighbours are ignored: the CNCI's node knows them
	Domain    string // DNS domain of the hosts
	Endpoints []Endpoint
	Services  []Service
	Projects  []Project
	// Public is the machine's address, where a CNCI that shares it publishes its ports. Package
	// kernel sets it.
	Public netip.Addr
	// Blocked are destinations that tenants must not reach. The underlay's own range and addresses
	// that are never routed (loopback, link-local, multicast) are always blocked.
	Blocked []netip.Prefix
	// Machines are all addresses of the cluster's machines, which are blocked as well.
	Machines []netip.Addr
	// Ingress are addresses whose TCP ports 80 and 443 tenants may reach, even if they are blocked.
	Ingress []netip.Addr
	// Forwarders are the addresses of the ingress links that forward published ports.
	Forwarders []netip.Addr
	// Mappings give hosts external addresses.
	Mappings []Mapping
	// Lent are the ranges of the underlay with instances' external addresses. Tenants may reach
	// them.
	Lent []netip.Prefix
	// Exceptions open published ports on blocked addresses; nil opens none.
	Exceptions *Exceptions
	// Standby keeps the link to the subnet down while another CNCI serves it. Both have the same
	// MAC, so any frame of this one would mislead the nodes' bridges.
	Standby bool
}

// Mapping makes a host reachable at an address of the underlay, and makes it send with that
// address. If it has several, it sends with the lowest. A mapping to the address of a service is
// for inbound connections only.
type Mapping struct {
	External netip.Addr
	Internal netip.Addr
}

// Endpoint is an instance that gets its address by DHCP and its name by DNS.
type Endpoint struct {
	Instance  string // id; distinguishes an address's new holder from the former one
	Name      string
	MAC       string
	Addresses []netip.Addr
	// port of the CNCI's underlay address that leads to the host's port 22; zero is none
	LoginPort uint16
	Ports     []EndpointPort
}

// EndpointPort is a port of the CNCI's underlay address, or of each external address of the host,
// that leads to a port of the host. Hosts cannot share a port of the CNCI. At an external address,
// published ports come before the mapping.
type EndpointPort struct {
	Published uint16
	Port      uint16
	UDP       bool // otherwise TCP
	External  bool // it belongs to the external addresses
	Ingress   bool // with External: it belongs to the ingress nodes instead
}

// CNCIFacts is what an agent has to know of its CNCI's network.
type CNCIFacts struct {
	Underlay netip.Addr
	WayOut   netip.Addr // its address in WayOutRange, if Underlay is the machine's
	// external addresses that could not be taken, in order; all others work
	Unclaimed []Unclaimed
	// ports of the machine that could not be taken, in order, if the CNCI uses the machine's
	// address
	Unpublished []Unpublished
}

// Equal compares all fields.
func (f CNCIFacts) Equal(o CNCIFacts) bool {
	return f.Underlay == o.Underlay && f.WayOut == o.WayOut && slices.Equal(f.Unclaimed, o.Unclaimed) && slices.Equal(f.Unpublished, o.Unpublished)
}

// Unpublished is a port of the machine that leads nowhere, and why.
type Unpublished struct {
	Port    MachinePort
	Problem string
}

// Unclaimed is an external address that is not mapped, and why.
type Unclaimed struct {
	External netip.Addr
	Problem  string
}

// CNCINetwork keeps the network of one CNCI as wanted, from inside its namespace.
type CNCINetwork interface {
	// Apply converges on wanted. Calls are made one at a time. Errors have the same classes as
	// NodeNetwork's.
	Apply(ctx context.Context, wanted CNCI) (CNCIFacts, error)
	// Remove removes what Apply made. The link to the underlay stays, because whoever made the
	// namespace owns it.
	Remove(ctx context.Context) error
}
