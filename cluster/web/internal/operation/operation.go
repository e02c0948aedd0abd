// Package operation runs changes of projects, such as deployments, apart from the requests that
// start them, and keeps their progress in memory for a while.
package operation

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/deploy"
)

// Bounds of operations.
const (
	Deadline = time.Hour
	KeptFor  = time.Hour // after the end

	MaxRunning     = 64
	MaxRunningEach = 4 // of a tenant
	maxEndedEach   = 16
	closeTimeout   = 5 * time.Second
)

// Causes with which the context of an operation ends.
var (
	ErrShutdown  = fmt.Errorf("%w: the web server was stopped", cluster.ErrUnavailable)
	ErrDeadline  = fmt.Errorf("%w: it has not finished within an hour", cluster.ErrTimeout)
	ErrCancelled = errors.New("it was cancelled")
)

// Request says what an operation does.
type Request struct {
	Tenant, Project string // the tenant's id, and the project's name
	Verb            string // deploy, roll back, start, stop or restart
	By              string // name of the user
	// Key is the same for requests that repeat one another, as those of a double click do.
	Key string
}

// Work is the body of an operation.
type Work func(ctx context.Context, observer deploy.Observer) error

// Set has the latest operation of each project. The zero value is empty.
type Set struct {
	mu     sync.Mutex
	all    []*entry // oldest first
	closed bool
}

type entry struct {
	Progress
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// Start begins an operation, which outlives ctx. It does nothing if the same request is running.
func (s *Set) Start(ctx context.Context, request Request, work Work) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire(request.Tenant)
	last := s.find(request.Tenant, request.Project)
	running := func(e *entry) bool { return e.Running() }
	switch {
	case s.closed:
		return fmt.Errorf("%w: the web server is stopping, so nothing was done; try again when it is back", cluster.ErrUnavailable)
	case last != nil && last.Running() && last.Request == request:
		return nil
	case last != nil && last.Running():
		return fmt.Errorf("%w: %s has asked to %s project %s, and that has not finished; wait for it, or cancel it on its progress page",
			cluster.ErrConflict, last.By, last.Verb, last.Project)
	case s.count(func(e *entry) bool { return e.Running() && e.Tenant == request.Tenant }) >= MaxRunningEach:
		return fmt.Errorf("%w: %d projects of this tenant are being changed, which is the limit; try again when one has finished",
			cluster.ErrOverQuota, MaxRunningEach)
	case s.count(running) >= MaxRunning:
		return fmt.Errorf("%w: this web server is changing %d projects, which is the limit; try again in a moment", cluster.ErrOverQuota, MaxRunning)
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	e := &entry{Progress{Request: request, Started: time.Now()}, cancel, make(chan struct{})}
	s.all = append(slices.DeleteFunc(s.all, func(other *entry) bool { return other == last }), e)
	go s.run(ctx, e, work)
	return nil
}

// A Panic is the error of an operation that has panicked.
type Panic struct {
	Value any
	Stack []byte
}

func (p Panic) Error() string { return fmt.Sprintf("panic: %v\n%s", p.Value, p.Stack) }

func (s *Set) run(ctx context.Context, e *entry, work Work) {
	ctx, cancel := context.WithTimeoutCause(ctx, Deadline, ErrDeadline)
	var err error
	defer func() {
		if value := recover(); value != nil { // one tenant's files must not end the server of all
			err = Panic{value, debug.Stack()}
		}
		cancel()
		e.cancel(nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		e.Ended, e.Err = time.Now(), err
		close(e.done)
	}()
	err = work(ctx, func(event deploy.Event) {
		s.mu.Lock()
		defer s.mu.Unlock()
		e.observe(event)
	})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
}

// Latest returns the progress of a project's running or recent operation, or nil.
func (s *Set) Latest(tenant, project string) *Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire(tenant)
	if e := s.find(tenant, project); e != nil {
		return e.clone()
	}
	return nil
}

// Cancel ends the project's operation that began at a time, and waits for it while ctx lasts.
func (s *Set) Cancel(ctx context.Context, tenant, project string, started time.Time) {
	s.mu.Lock()
	e := s.find(tenant, project)
	s.mu.Unlock()
	if e != nil && e.Started.Equal(started) {
		e.end(ctx, ErrCancelled)
	}
}

// Close interrupts all operations, and gives them a few seconds to record that.
func (s *Set) Close() {
	s.mu.Lock()
	all := slices.Clone(s.all)
	s.closed = true
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	var group sync.WaitGroup
	for _, e := range all {
		group.Go(func() { e.end(ctx, ErrShutdown) })
	}
	group.Wait()
}

func (e *entry) end(ctx context.Context, cause error) {
	e.cancel(cause)
	select {
	case <-e.done:
	case <-ctx.Done():
	}
}

func (s *Set) find(tenant, project string) *entry {
	if at := slices.IndexFunc(s.all, func(e *entry) bool { return e.Tenant == tenant && e.Project == project }); at >= 0 {
		return s.all[at]
	}
	return nil
}

func (s *Set) count(counts func(*entry) bool) (n int) {
	for _, e := range s.all {
		if counts(e) {
			n++
		}
	}
	return n
}

// expire drops the operations that ended long ago, and the oldest that a tenant has too many.
func (s *Set) expire(tenant string) {
	own := func(e *entry) bool { return !e.Running() && e.Tenant == tenant }
	excess := s.count(own) - maxEndedEach
	s.all = slices.DeleteFunc(s.all, func(e *entry) bool {
		if own(e) && excess > 0 {
			excess--
			return true
		}
		return !e.Running() && time.Since(e.Ended) > KeptFor
	})
}
