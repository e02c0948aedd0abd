package apiserver

import (
	"net"
	"net/http"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// showWitness names the node of this very machine, while that is connected. All nodes try their
// tunnels against the same one, so that only those are blamed that are cut off from it.
func (s *Server) showWitness(w http.ResponseWriter, r *http.Request, _ string) {
	nodes, err := s.config.Controller.Nodes(r.Context())
	var addresses []net.Addr
	if err == nil {
		addresses, err = net.InterfaceAddrs()
	}
	if err != nil {
		writeProblem(w, api.ProblemOf(err))
		return
	}
	var witness api.Witness
	for _, address := range addresses {
		here, _ := netip.ParsePrefix(address.String()) // no node has an invalid one
		if slices.ContainsFunc(nodes, func(n cluster.Node) bool {
			// launchers that report no addresses answer no echoes either
			return n.State != cluster.NodeMissing && len(n.Addresses) > 0 && slices.Contains(n.Underlay, here.Addr())
		}) {
			witness.Address = here.Addr()
		}
	}
	writeJSON(w, witness)
}
