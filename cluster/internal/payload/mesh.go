package payload

import (
	"net/netip"

	"github.com/ciaocloud/ciao/cluster"
)

// Mesh tells a node who the cluster's members are, and whether tunnels are encrypted. All nodes get
// the same one.
type Mesh struct {
	Version    uint64             `cbor:"1,keyasint" json:"version"` // a digest of the rest
	Encryption cluster.Encryption `cbor:"2,keyasint,omitempty" json:"encryption,omitempty"`
	// all addresses of the members' machines, in order
	Members []netip.Addr `cbor:"3,keyasint,omitempty" json:"members,omitempty"`
	// the members that have a key, in the order of their addresses
	Peers []cluster.MeshPeer `cbor:"4,keyasint,omitempty" json:"peers,omitempty"`
}
