package apiserver

import (
	"net"
	"net/http"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/members"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// showWitness returns the leader's node as the witness, while that node is connected. All nodes
// test their tunnels against the same witness, whichever controller they ask, so that only the
// nodes that cannot reach it are reported.
func (s *Server) showWitness(w http.ResponseWriter, _ *http.Request, _ string) {
	rows := s.config.Controller.View()
	if state.Controllers.Len(rows) > 0 {
		writeJSON(w, leaderWitness(rows))
		return
	}
	witness, err := localWitness(rows)
	if err != nil {
		writeProblem(w, api.ProblemOf(err))
		return
	}
	writeJSON(w, witness)
}

func leaderWitness(r store.Reader) api.Witness {
	node, err := state.Nodes.Get(r, members.LeaderNode(r))
	if err != nil || !answersEchoes(node) {
		return api.Witness{}
	}
	return api.Witness{Address: node.Underlay[0]}
}

// localWitness finds the node of a lone controller by this machine's addresses.
func localWitness(r store.Reader) (witness api.Witness, err error) {
	addresses, err := net.InterfaceAddrs()
	for _, address := range addresses {
		here, _ := netip.ParsePrefix(address.String()) // no node has an invalid one
		for node := range state.Nodes.All(r) {
			if answersEchoes(node) && slices.Contains(node.Underlay, here.Addr()) {
				witness.Address = here.Addr()
			}
		}
	}
	return witness, err
}

// answersEchoes is false for launchers that are too old to report their addresses.
func answersEchoes(n cluster.Node) bool {
	return n.State != cluster.NodeMissing && len(n.Addresses) > 0 && len(n.Underlay) > 0
}
