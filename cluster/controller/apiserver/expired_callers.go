package apiserver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// judgeAgain is the default of Config.JudgeAgain.
const judgeAgain = 2 * time.Second

// running holds the requests in progress. Some last for days, such as a watch or a followed log, so
// their credentials are checked again periodically.
type running struct{ requests sync.Map } // keys are *request

type request struct {
	proof  credential
	caller access.Caller // when the request began; the zero value for a node
	scope  string
	reads  bool // it only reads, and its client can resume at another controller
	began  time.Time
	end    context.CancelCauseFunc
}

// add returns the function that removes the request again.
func (r *running) add(one *request) (remove func()) {
	r.requests.Store(one, nil)
	return func() { r.requests.Delete(one) }
}

// judge ends requests whose caller has lost the right to them, until ctx ends. It skips new ones,
// so that a request which ends its own session or role still gets its response.
func (s *Server) judge(ctx context.Context) {
	again := time.NewTicker(s.config.JudgeAgain)
	defer again.Stop()
	for {
		select {
		case now := <-again.C:
			for key := range s.running.requests.Range {
				one := key.(*request)
				if now.Sub(one.began) < s.config.JudgeAgain {
					continue
				}
				if err := s.recheck(ctx, one, now); errors.Is(err, cluster.ErrPermission) {
					one.end(err)
				}
			}
		case <-ctx.Done():
			return
		}
	}
}

// recheck returns an error of class cluster.ErrPermission if a request must end. Any demotion ends
// it, because what a response holds depends on the role that the request began with.
func (s *Server) recheck(ctx context.Context, one *request, now time.Time) (err error) {
	var who access.Caller
	if certificate := one.proof.certificate; certificate == nil {
		who, err = s.config.Users.CheckToken(ctx, one.proof.token)
	} else if err = s.stillGood(certificate, now); err != nil {
		return unauthenticated(err)
	} else if one.caller.User == "" {
		return nil
	} else {
		who, err = s.holderOf(ctx, certificate)
	}
	if err == nil && !who.Retains(one.caller, one.scope) {
		return fmt.Errorf("%w: your role was lowered or withdrawn; try again, or ask an owner of the tenant", cluster.ErrPermission)
	}
	return err
}
