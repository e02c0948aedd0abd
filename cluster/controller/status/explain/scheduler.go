package explain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp"
)

// Link is the connection to the scheduler. If it has the method Connected of [ssntp.Client],
// questions fail at once while it is down, and do not fill its queue.
type Link interface {
	Send(ctx context.Context, frame ssntp.Frame) error
}

// The scheduler's work for one tenant is limited by a token bucket. Each instance costs one token,
// and each question costs questionCost, because it looks at every node.
const (
	questionCost    = 100
	tokensPerSecond = 2000
	maxTokens       = 20_000
	maxQueueing     = 10 * time.Second
)

var (
	errAway   = fmt.Errorf("%w: the controller is not connected to the scheduler; try again, or ask an operator to check that it is running", cluster.ErrUnavailable)
	errSilent = fmt.Errorf("%w: the scheduler did not answer in time; try again, or ask an operator to check that it is running", cluster.ErrUnavailable)
	errTooOld = fmt.Errorf("%w: the scheduler is too old to explain placements; ask an operator to upgrade ciao on its machine", cluster.ErrUnavailable)
	errLarge  = fmt.Errorf("%w: the workloads have too many labels for one request; explain fewer at a time", cluster.ErrTooLarge)

	// ErrThrottled says that a tenant asks faster than its limit allows.
	ErrThrottled = fmt.Errorf("%w: the tenant has asked for too many explanations; try again in a few seconds", cluster.ErrUnavailable)
)

// Scheduler sends questions to the scheduler and waits for their answers.
type Scheduler struct {
	link    Link
	timeout time.Duration

	mu      sync.Mutex
	waiting map[uint64]chan<- reply
	buckets map[string]*rate.Limiter // by tenant; full ones are dropped
}

type reply struct {
	answers []payload.Answer
	err     error
}

// NewScheduler returns a Scheduler without a link, which waits at most timeout for an answer.
func NewScheduler(timeout time.Duration) *Scheduler {
	return &Scheduler{timeout: timeout, waiting: map[uint64]chan<- reply{}, buckets: map[string]*rate.Limiter{}}
}

// Attach sets the link. Call it before the first question.
func (s *Scheduler) Attach(link Link) { s.link = link }

// Receive takes an Explained, or the InvalidFrame with which an older scheduler answers. It never
// blocks.
func (s *Scheduler) Receive(f ssntp.Frame) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.Operand == ssntp.Explained {
		return payload.Handle(f.Payload, func(body payload.Explained) { s.deliver(body.ID, reply{answers: body.Answers}) })
	}
	refusal, err := ssntp.ParseRefusal(f.Payload)
	if err == nil && refusal.Operand == ssntp.Explain {
		// A refusal does not echo a large question, and the others would be refused too.
		for id := range s.waiting {
			s.deliver(id, reply{err: errTooOld})
		}
	}
	return err
}

func (s *Scheduler) deliver(id uint64, r reply) {
	if waiter := s.waiting[id]; waiter != nil {
		waiter <- r
		delete(s.waiting, id)
	}
}

// ask returns one answer for each question, without what the caller may not see.
func (s *Scheduler) ask(ctx context.Context, who Caller, questions []payload.Question) ([]payload.Answer, error) {
	if who.Operator {
		return s.exchange(ctx, questions)
	}
	if err := s.throttle(ctx, who.Scope, questions); err != nil {
		return nil, err
	}
	answers, err := s.exchange(ctx, questions)
	for k := range answers {
		a := &answers[k]
		if a.Compared = nil; questions[k].Count > 1 && len(a.Nodes) > 0 {
			a.Nodes = []payload.NodeCount{{Node: a.Nodes[0].Node}}
		}
	}
	return answers, err
}

// throttle waits until the tenant's bucket has the tokens for the questions.
func (s *Scheduler) throttle(ctx context.Context, tenant string, questions []payload.Question) error {
	cost := 0
	for _, q := range questions {
		cost += questionCost + q.Count
	}
	s.mu.Lock()
	maps.DeleteFunc(s.buckets, func(_ string, b *rate.Limiter) bool { return b.Tokens() >= maxTokens })
	if s.buckets[tenant] == nil {
		s.buckets[tenant] = rate.NewLimiter(tokensPerSecond, maxTokens)
	}
	now := time.Now()
	tokens := s.buckets[tenant].ReserveN(now, min(cost, maxTokens))
	delay := tokens.DelayFrom(now)
	if delay > maxQueueing {
		tokens.CancelAt(now)
	}
	s.mu.Unlock()
	if delay > maxQueueing {
		return ErrThrottled
	}
	return wait.Sleep(ctx, delay)
}

func (s *Scheduler) exchange(ctx context.Context, questions []payload.Question) ([]payload.Answer, error) {
	if link, tells := s.link.(interface{ Connected() bool }); s.link == nil || tells && !link.Connected() {
		return nil, errAway
	}
	id := rand.Uint64() // not a counter, because an answer can outlive the process that asked
	data, err := payload.Encode(payload.Explain{ID: id, Questions: questions})
	if err != nil {
		return nil, err
	}
	replies := make(chan reply, 1)
	s.mu.Lock()
	s.waiting[id] = replies
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.waiting, id)
	}()
	ctx, cancel := context.WithTimeoutCause(ctx, s.timeout, errSilent)
	defer cancel()
	switch err := s.link.Send(ctx, ssntp.Frame{Operand: ssntp.Explain, Payload: data}); {
	case errors.Is(err, ssntp.ErrTooLarge):
		return nil, errLarge
	case err != nil:
		return nil, errAway
	}
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case r := <-replies:
		if r.err == nil && len(r.answers) != len(questions) {
			return nil, fmt.Errorf("the scheduler gave %d answers to %d questions", len(r.answers), len(questions))
		}
		return r.answers, r.err
	}
}
