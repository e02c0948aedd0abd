package network

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/sorting"
)

// Image is what one namespace contains, or should contain. The plan compares two images, and tests
// print them. The link to the underlay, its address and its routes are not part of it, because they
// follow the lease of the underlay's DHCP server. Nor is a CNCI's link to its subnet, which the
// CNCI's node makes; its addresses are.
type Image struct {
	Settings  map[string]string // kernel settings: path below /proc/sys, value
	Links     map[string]Link   // by name
	Addresses map[Address]bool
	Forwards  map[Forward]bool
	Tables    map[TableID]Table
}

// LinkKind is the kernel's name for a kind of link.
type LinkKind string

// Kinds of links in an image.
const (
	LinkBridge LinkKind = "bridge"
	LinkVXLAN  LinkKind = "vxlan"
	LinkVeth   LinkKind = "veth"
	LinkTap    LinkKind = "tuntap"
)

// Link is one link.
type Link struct {
	Name   string
	Kind   LinkKind
	Alias  string
	MAC    string // of bridges; the kernel chooses the others
	MTU    int
	Master string
	Up     bool

	// Parked marks the tap of a VM that is migrating to this node. It has no alias yet, and exists
	// only while QEMU has it open. It is left alone until it is wanted.
	Parked bool

	// of a VXLAN device
	Key   uint32
	Local netip.Addr // where its frames come from
	Port  uint16     // of UDP, at both ends

	// of a new veth; not read back, because the other end may be anywhere by then
	Peer Peer
}

// Peer is the other end of a veth.
type Peer struct {
	Name string
	MAC  string
	CNCI string // in whose namespace it is; empty is where the engine looks for it
	// Ingress says that it is in the namespace of the ingress proxy.
	Ingress bool
	// Forwarder is the id of the forwarder in whose namespace it is.
	Forwarder string
}

// remake reports whether the link has to be made again, because changing its attributes is not
// enough.
func (l Link) remake(want Link) bool {
	return l.Kind != want.Kind || l.Key != want.Key || l.Local != want.Local || l.Port != want.Port
}

// Address is an address of a link.
type Address struct {
	Link   string
	Prefix netip.Prefix // the address with the length of its subnet
}

// Forward is a unicast forwarding entry of a VXLAN device. It sends frames for MAC to a peer on the
// underlay. Frames without an entry of their own go to every peer with an entry for the zero MAC.
type Forward struct {
	Link string
	MAC  string
	To   netip.Addr
}

// FloodMAC is the MAC of the entries for frames without an entry of their own.
const FloodMAC = "00:00:00:00:00:00"

// TableID names an nftables table.
type TableID struct {
	Family string // bridge or ip
	Name   string
}

// TableName is the name of our tables in our own namespaces.
const TableName = "ciao"

// TunnelTable is the name of the table that guards a node's tunnels in the machine's namespace,
// where others have tables, too.
func TunnelTable(cluster string) string { return "ciao_" + cluster + "_tunnels" }

// Table is an nftables table.
type Table struct {
	ID     TableID
	Sets   []Set
	Chains []Chain
}

// Set is a named set or map of an nftables table. The type and the elements of a map have the form
// KEY : VALUE.
type Set struct {
	Name     string
	Type     string        // as nft writes it, such as ifname . ether_addr
	Noted    bool          // rules add its elements, which are not part of an image
	Timeout  time.Duration // after which a noted element expires; zero is never
	Elements map[string]bool
}

// Chain is a chain of an nftables table. One without a hook has only a name and rules, and is
// reached by jump or goto.
type Chain struct {
	Name     string
	Type     string // filter, nat or route
	Hook     string
	Priority int
	Policy   string // accept or drop
	Rules    []Rule
}

// Rule is a rule in nft's syntax, with a name by which its counter is found.
type Rule struct {
	Name string
	Text string
}

// NewImage returns an empty image.
func NewImage() Image {
	return Image{
		Settings:  map[string]string{},
		Links:     map[string]Link{},
		Addresses: map[Address]bool{},
		Forwards:  map[Forward]bool{},
		Tables:    map[TableID]Table{},
	}
}

// Clone copies everything that can change.
func (i Image) Clone() Image {
	clone := Image{
		Settings:  maps.Clone(i.Settings),
		Links:     maps.Clone(i.Links),
		Addresses: maps.Clone(i.Addresses),
		Forwards:  maps.Clone(i.Forwards),
		Tables:    make(map[TableID]Table, len(i.Tables)),
	}
	for id, table := range i.Tables {
		clone.Tables[id] = table.clone()
	}
	return clone
}

func (t Table) clone() Table {
	sets := make([]Set, len(t.Sets))
	for i, set := range t.Sets {
		set.Elements = maps.Clone(set.Elements)
		sets[i] = set
	}
	t.Sets = sets
	return t
}

// sorted puts the sets and chains into the order in which they are read from the kernel.
func (t Table) sorted() Table {
	sorting.Sort(t.Sets, func(a, b Set) int { return strings.Compare(a.Name, b.Name) })
	sorting.Sort(t.Chains, func(a, b Chain) int { return strings.Compare(a.Name, b.Name) })
	return t
}

// SettingNames are the kernel settings that an image can have.
func SettingNames() []string {
	image := NewImage()
	image.settle()
	return slices.Sorted(maps.Keys(image.Settings))
}
