package network

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"net/netip"

	"github.com/ciaocloud/ciao/cluster"
)

// EngineEnd is the name of the end of an instance's veth that its carrier takes. It is made from a
// digest of the id, because names of links have at most 15 bytes. So the name is always the same.
func EngineEnd(instance string) string { return "ce" + digest(instance) }

// NodeEnd is the name of the end of an instance's port in the node's namespace.
func NodeEnd(instance string) string { return "cp" + digest(instance) }

// GatewayEnd is the name of the end of a CNCI's port in the namespace of its node.
func GatewayEnd(cnci string) string { return "cg" + digest(cnci) }

// BridgeName is the name of a subnet's bridge.
func BridgeName(subnet string) string { return "cb" + digest(subnet) }

// VXLANName is the name of a subnet's VXLAN device.
func VXLANName(subnet string) string { return "cx" + digest(subnet) }

// Underlay is the name of the link to the underlay in each of our namespaces.
const Underlay = "underlay"

// SubnetLink is the name of the link to the subnet in a CNCI's namespace.
const SubnetLink = "subnet"

// EchoLink is the name of the tunnel by which machines test each other, in a node's namespace. Its
// key is zero, which no subnet has.
const EchoLink = "echo"

// EchoAddress is the address of EchoLink on every machine. Only ARP is answered there.
var EchoAddress = netip.MustParseAddr("169.254.111.1")

// NodeNamespace is the name of a node's network namespace, as `ip netns` shows it.
func NodeNamespace(cluster, node string) string { return "ciao-" + cluster + "-" + short(node) }

// CNCINamespace is the name of a CNCI's network namespace.
func CNCINamespace(cluster, instance string) string {
	return RouterNamespace(cluster, "cnci", instance)
}

// RouterNamespace is the name of the network namespace of a CNCI or a forwarder, as kind says.
func RouterNamespace(cluster, kind, id string) string {
	return "ciao-" + cluster + "-" + kind + "-" + short(id)
}

// WayOutBridge is the name of the bridge in a machine's namespace by which CNCIs leave that have no
// address of their own on the underlay.
func WayOutBridge(cluster string) string { return "co" + digest(cluster) }

// WayOutEnd is the name of the machine's end of such a CNCI's link. For a CNCI with an address of
// its own, it is the macvlan by which its machine reaches it.
func WayOutEnd(cnci string) string { return "cw" + digest(cnci) }

// WayOutRange has the addresses on that bridge. They are link-local ones (RFC 3927), which no
// network of a machine's uses, and clouds use others of them for their services.
var WayOutRange = netip.MustParsePrefix("169.254.112.0/20")

// PublishedTable is the name of the table that leads ports of the machine to such a CNCI.
func PublishedTable(cluster, cnci string) string { return "ciao_" + cluster + "_" + short(cnci) }

// Mark is the alias that marks a kernel object as ours. kind says what id names: node, cnci, subnet
// or instance.
func Mark(cluster, kind, id string) string { return "ciao/" + cluster + "/" + kind + "/" + id }

// UnderlayMAC is the MAC of the underlay link of a node or CNCI. It never changes, so the
// underlay's DHCP server recognises the link after a restart. It is locally administered (IEEE 802,
// second bit of the first byte).
func UnderlayMAC(cluster, id string) net.HardwareAddr {
	sum := sha256.Sum256([]byte("underlay/" + cluster + "/" + id))
	return net.HardwareAddr{0x06, sum[0], sum[1], sum[2], sum[3], sum[4]}
}

// MACOf is the MAC for an IPv4 address of a tenant's subnet: 02:00 and the address. It is unique
// where the address is.
func MACOf(address netip.Addr) net.HardwareAddr {
	a := address.As4()
	return net.HardwareAddr{0x02, 0x00, a[0], a[1], a[2], a[3]}
}

// LinkLocalOf is the link-local address of a link with a MAC in canonical form.
func LinkLocalOf(mac string) netip.Addr {
	parsed, _ := net.ParseMAC(mac) // it was checked with the port
	return cluster.LinkLocal(parsed)
}

func digest(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:6])
}

// short is eight digits of a digest of an id. The id's own first digits would not do: in a version
// 7 UUID (RFC 9562) they are the clock, and equal for ids from the same minute.
func short(id string) string { return digest(id)[:8] }
