package driver

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/advice"
)

// Consoles records who has which console, for drivers whose consoles serve one user at a time. The
// zero value is ready to use. All methods may be called from many goroutines.
type Consoles struct {
	mu sync.Mutex
	by map[string]*taken
}

type taken struct {
	user string
	lose context.CancelCauseFunc
	left chan struct{}
}

// Serve gives the console of an instance to the caller while serve runs. The context of serve ends
// when somebody else takes the console over. Serve then returns that cause, whichever step it
// interrupted.
func (s *Consoles) Serve(ctx context.Context, id string, seat Seat, serve func(context.Context) error) error {
	ctx, leave, err := s.take(ctx, id, seat)
	if err != nil {
		return err
	}
	defer leave()
	if err = serve(ctx); err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (s *Consoles) take(ctx context.Context, id string, seat Seat) (context.Context, func(), error) {
	user := cmp.Or(seat.User, "somebody else")
	for {
		other, mine, leave := s.sit(ctx, id, user)
		if other == nil {
			return mine, leave, nil
		}
		if !seat.Takeover {
			busy := fmt.Errorf("%w: %s is using this console", cluster.ErrConflict, other.user)
			return nil, nil, advice.Add(busy, "`ciao console --force` takes it over, and `ciao logs --follow` shows its output")
		}
		other.lose(fmt.Errorf("%w: %s has taken this console over", cluster.ErrConflict, user))
		select {
		case <-other.left:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
}

// sit takes a free console, or returns its user.
func (s *Consoles) sit(ctx context.Context, id, user string) (other *taken, mine context.Context, leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other = s.by[id]; other != nil {
		return other, nil, nil
	}
	if s.by == nil {
		s.by = map[string]*taken{}
	}
	own := &taken{user: user, left: make(chan struct{})}
	mine, own.lose = context.WithCancelCause(ctx)
	s.by[id] = own
	return nil, mine, func() {
		own.lose(nil)
		s.mu.Lock()
		delete(s.by, id)
		s.mu.Unlock()
		close(own.left)
	}
}
