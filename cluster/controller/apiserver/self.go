package apiserver

import (
	"encoding/json"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// showSelf tells a machine how the cluster sees it.
func (s *Server) showSelf(w http.ResponseWriter, r *http.Request, node string) {
	found, err := s.config.Controller.PresentNode(r.Context(), node)
	var data []string
	if err == nil {
		data, err = s.config.Controller.LocalData(r.Context(), node)
	}
	if err != nil {
		writeProblem(w, api.ProblemOf(err))
		return
	}
	writeJSON(w, s.selfOf(found, list(data)))
}

func (s *Server) selfOf(node cluster.Node, data []string) api.Self {
	return api.Self{Node: s.nodeOf(node), LocalData: data, Membership: members.Membership(s.config.Controller.View(), node.ID)}
}

// leaveSelf takes a machine out of the cluster, a step at each call. The last one revokes the
// certificate with which it calls, and has no content.
func (s *Server) leaveSelf(w http.ResponseWriter, r *http.Request, node string) {
	query := r.URL.Query()
	how := usecase.Departure{Lost: query.Get("lost") == "true", WithData: query.Get("with_data") == "true", Retry: query.Get("retry") == "true"}
	found, gone, err := s.config.Controller.Leave(r.Context(), node, how)
	switch {
	case err != nil:
		writeProblem(w, api.ProblemOf(err))
	case gone:
		s.logger.Info("machine left", "remote", r.RemoteAddr, "node", node)
		w.WriteHeader(http.StatusNoContent)
	default:
		writeJSON(w, s.selfOf(found, nil))
	}
}

func writeJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value) // a caller that went away cannot be told
}
