package scheduler

import (
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

const (
	maxRehearsals = 4   // explanations that are computed at a time
	maxExplains   = 256 // those and the waiting ones; further requests are dropped, and time out
)

// explain answers in the background. It never blocks, because the controller's next Place arrives
// on the same connection.
func (s *Scheduler) explain(controller ssntp.ID, body payload.Explain) {
	accepted := s.explains.TryGo(func() error {
		s.rehearsing <- struct{}{}
		defer func() { <-s.rehearsing }()
		s.mu.Lock()
		rehearsal := s.cluster.Rehearse(body.Questions, time.Now())
		s.mu.Unlock()
		s.send(controller, ssntp.Explained, payload.Explained{ID: body.ID, Answers: rehearsal.Answers()})
		return nil
	})
	if !accepted {
		s.logger.Warn("too many explanations are waiting; dropped a request", "controller", controller)
	}
}
