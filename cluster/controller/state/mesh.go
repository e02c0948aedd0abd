package state

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// EncryptionRow is the only row of Encryptions. Without it, tunnels are not encrypted.
type EncryptionRow struct {
	Step  cluster.Encryption `json:"step,omitempty"`
	Since time.Time          `json:"since"`
	// Declined means that an operator has chosen clear text, and wants no warning.
	Declined bool `json:"declined,omitempty"`
}

const encryptionKey = "tunnels"

// Encryptions says whether tunnels are encrypted (ADR 105).
var Encryptions = table("encryption", func(EncryptionRow) string { return encryptionKey })

// EncryptionOf returns the cluster's row, or zero.
func EncryptionOf(r store.Reader) EncryptionRow {
	row, _ := Encryptions.Get(r, encryptionKey)
	return row
}

// meshNodes yields the nodes that are not revoked.
func meshNodes(r store.Reader) iter.Seq[cluster.Node] {
	return func(yield func(cluster.Node) bool) {
		for n := range Nodes.All(r) {
			if !n.Revoked && !yield(n) {
				return
			}
		}
	}
}

// MeshOf returns what every node must know of the others.
func MeshOf(r store.Reader) payload.Mesh {
	mesh := payload.Mesh{Encryption: EncryptionOf(r).Step}
	keys := map[netip.Addr]string{}
	for n := range meshNodes(r) {
		mesh.Members = append(append(mesh.Members, n.Addresses...), n.Underlay...)
		// A dead node's address may have passed to another machine.
		if address := IPv4Of(n.Underlay); address.IsValid() && n.Mesh.Key != "" && (keys[address] == "" || n.State != cluster.NodeMissing) {
			keys[address] = n.Mesh.Key
		}
	}
	slices.SortFunc(mesh.Members, netip.Addr.Compare)
	mesh.Members = slices.Compact(mesh.Members)
	for _, address := range slices.SortedFunc(maps.Keys(keys), netip.Addr.Compare) {
		mesh.Peers = append(mesh.Peers, cluster.MeshPeer{Address: address, Key: keys[address]})
	}
	digest := fnv.New64a()
	fmt.Fprint(digest, mesh)
	mesh.Version = digest.Sum64()
	return mesh
}

// EncryptionObstacles lists the nodes that have not completed the cluster's present step. Those
// that need an operator come first.
func EncryptionObstacles(r store.Reader) []cluster.EncryptionObstacle {
	if EncryptionOf(r).Step == "" {
		return nil
	}
	mesh := MeshOf(r)
	names := map[netip.Addr]string{}
	for n := range Nodes.All(r) {
		names[IPv4Of(n.Underlay)] = NodeName(n)
	}
	var broken, unreached, late []cluster.EncryptionObstacle
	for n := range meshNodes(r) {
		add := func(list *[]cluster.EncryptionObstacle, reason string) {
			*list = append(*list, cluster.EncryptionObstacle{Node: NodeName(n), Reason: reason})
		}
		preparing := mesh.Encryption == cluster.EncryptionPreparing
		switch {
		case n.Mesh.Encryption.Reached(mesh.Encryption) && !preparing:
		case n.State == cluster.NodeMissing:
			add(&broken, "it is not connected; start it, or run `ciao revoke node` if it is gone for good")
		case !slices.Contains(n.Features, cluster.FeatureMesh):
			add(&broken, "its launcher cannot encrypt; upgrade ciao there, and repeat `ciao join`")
		case n.Mesh.Problem != "":
			add(&broken, n.Mesh.Problem)
		case n.Mesh.Unreached.IsValid():
			add(&unreached, fmt.Sprintf("it gets no answer through WireGuard from %s at %s; allow UDP port %d between all machines, both ways",
				cmp.Or(names[n.Mesh.Unreached], "a former node"), n.Mesh.Unreached, cluster.WireGuardPort))
		case !preparing || n.Mesh.Tested != mesh.Version:
			add(&late, "it has not confirmed the change yet")
		}
	}
	return slices.Concat(broken, unreached, late)
}

// NextEncryption returns the step at which the cluster should be now.
func NextEncryption(r store.Reader) cluster.Encryption {
	step := EncryptionOf(r).Step
	if !step.Encrypts() {
		for n := range meshNodes(r) {
			if n.Mesh.Encryption.Encrypts() { // the store was restored from an earlier backup
				return cluster.EncryptionSending
			}
		}
	}
	switch {
	case step == "" || step == cluster.EncryptionOn || Nodes.Len(r) == 0 || len(EncryptionObstacles(r)) > 0:
		return step
	case step == cluster.EncryptionPreparing:
		return cluster.EncryptionSending
	}
	return cluster.EncryptionOn
}

// ExposedNodes returns the names of the nodes whose tunnels would cross the internet in clear text,
// unless an operator has accepted that.
func ExposedNodes(r store.Reader) (names []string) {
	if row := EncryptionOf(r); row.Declined || row.Step.Encrypts() {
		return nil
	}
	for n := range meshNodes(r) {
		if n.OnInternet() {
			names = append(names, NodeName(n))
		}
	}
	slices.Sort(names)
	return names
}
