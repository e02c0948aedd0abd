package apiserver

import (
	"net"
	"net/http"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// showWitness returns the leader's node as the witness, while that node is connected. All nodes
// test their tunnels against the same witness, whichever controller they ask, so that only the
// nodes that cannot reach it are reported.
func (s *Server) showWitness(w http.ResponseWriter, _ *http.Request, _ string) {
	rows := s.config.Controller.View()
	node, err := leaderNode(rows)
	if err != nil {
		writeProblem(w, api.ProblemOf(err))
		return
	}
	var witness api.Witness
	if node = healthyEnd(rows, node); answersEchoes(node) {
		witness.Address = node.Underlay[0]
	}
	writeJSON(w, witness)
}

// leaderNode returns the node on the leader's machine, or zero. That of a lone controller is found
// by this machine's addresses.
func leaderNode(r store.Reader) (found cluster.Node, err error) {
	if state.Controllers.Len(r) > 0 {
		found, _ = state.Nodes.Get(r, members.LeaderNode(r)) // there may be no leader
		return found, nil
	}
	addresses, err := net.InterfaceAddrs()
	for _, address := range addresses {
		here, _ := netip.ParsePrefix(address.String()) // no node has an invalid one
		for node := range state.Nodes.All(r) {
			if answersEchoes(node) && slices.Contains(node.Underlay, here.Addr()) {
				found = node
			}
		}
	}
	return found, err
}

// healthyEnd returns n, or the other end of a broken tunnel for which n is set aside. With n as
// their witness, the nodes that must take over its work would refuse new instances.
func healthyEnd(r store.Reader, n cluster.Node) cluster.Node {
	for _, f := range n.Faults {
		if peer, err := state.Nodes.Get(r, f.Peer); err == nil && f.FailsOver() && answersEchoes(peer) && !peer.SetAside() {
			return peer
		}
	}
	return n
}

// answersEchoes is false for launchers that are too old to report their addresses.
func answersEchoes(n cluster.Node) bool {
	return n.State != cluster.NodeMissing && len(n.Addresses) > 0 && len(n.Underlay) > 0
}
