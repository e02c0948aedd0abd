package cluster

import (
	"net/netip"
	"slices"
)

// Encryption is the step that a cluster or a node has reached in encrypting its tunnels. The zero
// value is off. The cluster takes a step only when every node has taken the previous one, so no
// packet is lost.
type Encryption string

// The steps of [Encryption], in order.
const (
	EncryptionPreparing Encryption = "preparing" // nodes accept WireGuard, and test it
	EncryptionSending   Encryption = "sending"   // they send only through WireGuard
	EncryptionOn        Encryption = "on"        // they also drop clear text
)

var encryptionSteps = []Encryption{"", EncryptionPreparing, EncryptionSending, EncryptionOn}

// Reached reports whether e is the given step or a later one.
func (e Encryption) Reached(step Encryption) bool {
	return slices.Index(encryptionSteps, e) >= slices.Index(encryptionSteps, step)
}

// Encrypts reports whether tunnels use WireGuard. From then on, there is no way back.
func (e Encryption) Encrypts() bool { return e.Reached(EncryptionSending) }

// UDP ports of the tunnels.
const (
	// VXLANPort is not that of RFC 7348, 4789, because Docker's Swarm uses that one on the same
	// machines.
	VXLANPort     = 8890
	WireGuardPort = 8891
)

// Port returns the UDP port that the network between the machines must let through.
func (e Encryption) Port() int {
	if e.Encrypts() {
		return WireGuardPort
	}
	return VXLANPort
}

// MeshPeer is a node as a WireGuard peer.
type MeshPeer struct {
	Address netip.Addr `json:"address" cbor:"1,keyasint"` // on the underlay
	Key     string     `json:"key" cbor:"2,keyasint"`     // public, in Base64
}

// MeshStatus is a node's report on its links to the other nodes.
type MeshStatus struct {
	// Public means that the node's address on the underlay is a public one in front of NAT.
	Public     bool       `json:"public,omitempty" cbor:"1,keyasint,omitempty"`
	Encryption Encryption `json:"encryption,omitempty" cbor:"2,keyasint,omitempty"`
	Key        string     `json:"key,omitempty" cbor:"3,keyasint,omitempty"`
	Problem    string     `json:"problem,omitempty" cbor:"4,keyasint,omitempty"`
	// While preparing, Tested is the version of the mesh whose peers have all answered through
	// WireGuard, and Unreached is a peer that has not.
	Tested    uint64     `json:"tested,omitempty" cbor:"5,keyasint,omitempty"`
	Unreached netip.Addr `json:"unreached,omitzero" cbor:"6,keyasint,omitzero"`
}

// EncryptionObstacle is the reason why a node delays the next step of encryption.
type EncryptionObstacle struct {
	Node   string `json:"node" doc:"its name"`
	Reason string `json:"reason" doc:"with the remedy, if it needs one"`
}

// unroutedRanges are neither private by RFC 1918 nor routed on the internet (RFC 6890).
var unroutedRanges = []netip.Prefix{
	netip.MustParsePrefix("100.64.0.0/10"),
	netip.MustParsePrefix("192.0.0.0/24"),
	netip.MustParsePrefix("192.0.2.0/24"),
	netip.MustParsePrefix("198.18.0.0/15"),
	netip.MustParsePrefix("198.51.100.0/24"),
	netip.MustParsePrefix("203.0.113.0/24"),
	netip.MustParsePrefix("240.0.0.0/4"),
}

// OnInternet reports whether the node's tunnels end at a public address.
func (n Node) OnInternet() bool {
	return n.Mesh.Public || slices.ContainsFunc(n.Underlay, IsPublic)
}

// IsPublic reports whether an address is routed on the internet.
func IsPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !slices.ContainsFunc(unroutedRanges, func(p netip.Prefix) bool { return p.Contains(a) })
}
