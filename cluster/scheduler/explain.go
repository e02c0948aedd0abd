package scheduler

import (
	"time"

	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// maxRehearsals is how many explanations are computed at a time. Further ones wait.
const maxRehearsals = 4

// explain answers in the background, so that the controller's next Place does not wait for it.
func (s *Scheduler) explain(controller ssntp.ID, body payload.Explain) {
	s.rehearsals.Go(func() error {
		s.mu.Lock()
		rehearsal := s.cluster.Rehearse(body.Questions, time.Now())
		s.mu.Unlock()
		s.send(controller, ssntp.Explained, payload.Explained{ID: body.ID, Answers: rehearsal.Answers()})
		return nil
	})
}
