package scheduler

import (
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
	"github.com/ciaocloud/ciao/ssntp"
)

// Metrics reports who is connected, what they send, and how placements end.
func (s *Scheduler) Metrics(r metrics.Report) {
	connected := map[ssntp.Role]int{ssntp.RoleController: 0, ssntp.RoleAgent: 0, ssntp.RoleNetAgent: 0, ssntp.RoleCNCIAgent: 0}
	for _, peer := range s.Present() {
		for role := range peer.Roles.Each {
			connected[role]++
		}
	}
	peers := r.Gauge("ciao_scheduler_peers", "Connected peers, by role. One with two roles counts in both.", "role")
	for role, n := range connected {
		peers(float64(n), role.String())
	}
	frames := r.Counter("ciao_scheduler_frames_total", "SSNTP frames that peers and the scheduler sent, by operand.", "operand")
	for operand, n := range s.Frames() {
		frames(float64(n), operand.String())
	}
	s.mu.Lock()
	placed, refused := s.placed, s.refused
	s.mu.Unlock()
	r.Counter("ciao_scheduler_placements_total", "Placement requests that succeeded.")(float64(placed))
	r.Counter("ciao_scheduler_refused_placements_total", "Placement requests that found no node; waiting instances retry.")(float64(refused))
}
