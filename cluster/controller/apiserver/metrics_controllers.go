package apiserver

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

const servingGauge = "ciao_controller_serving"

func reportServing(r metrics.Report, serving bool) {
	r.Gauge(servingGauge, "1 if this controller serves requests; 0 without a quorum or a usable store.")(number(serving))
}

// reportControllers reports the leader's view of the controllers. Without a quorum that view may be
// old, so it is left out.
func (s *Server) reportControllers(r metrics.Report) {
	serving := s.quorum == nil || s.quorum.await(context.Background()) == nil
	reportServing(r, serving)
	if !serving {
		return
	}
	var voters, running, down, full int
	for c := range state.Controllers.All(s.config.Controller.View()) {
		if c.Role != cluster.ControllerVoter && c.Role != cluster.ControllerLearner {
			continue
		}
		if c.Down.IsZero() && c.Report.Cause == cluster.CauseStoreDisk && c.Report.DiskProblem == "" {
			full++
		} else if !c.Serves() {
			down++
		}
		if c.Role == cluster.ControllerVoter {
			voters++
			if c.MemberRuns() {
				running++
			}
		}
	}
	voters = max(voters, 1) // a lone controller has no row
	r.Gauge("ciao_controller_voters", "Controllers that vote in the embedded store.")(float64(voters))
	r.Gauge("ciao_controller_spare_voters", "How many more voters may fail before the quorum is lost.")(float64(max(running-(voters/2+1), 0)))
	r.Gauge("ciao_controller_down_controllers", "Controllers that do not serve requests, for a reason other than a full disk.")(float64(down))
	r.Gauge("ciao_controller_full_controllers", "Controllers that have stopped because their disks are full.")(float64(full))
}
