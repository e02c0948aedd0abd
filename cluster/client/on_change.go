package client

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Pauses between two calls by OnChange. The minimum doubles from firstPause to leastPause, so that
// a quick operation is not delayed.
const (
	firstPause = 2 * time.Millisecond
	leastPause = 50 * time.Millisecond
	retryPause = time.Second
)

// OnChange calls look at once, and again after changes of the given types, until it is done or ctx
// ends. Changes that come close together share a call, and look takes at most a fifth of the time.
// After the first call, an unreachable controller is waited for.
func (c *Client) OnChange(ctx context.Context, types []string, look func() (done bool, err error)) error {
	if done, err := look(); done || err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	changed := make(chan struct{}, 1)
	notify := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	go func() {
		for _, err := range c.Watch(ctx, types...) {
			if err != nil {
				cancel(err)
			}
			notify()
		}
	}()
	for least := firstPause; ; least = min(2*least, leastPause) {
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		began := time.Now()
		done, err := look()
		pause := max(least, 4*time.Since(began))
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case passing(err):
			pause = retryPause
			notify()
		case done || err != nil:
			return err
		}
		_ = wait.Sleep(ctx, pause)
	}
}

// follow is OnChange for long waits: it gives each call of look a timeout, retries while the
// controller is unreachable, and polls if the tenant has reached its limit of watches.
func (c *Client) follow(ctx context.Context, changeType string, look func(context.Context) (done bool, err error)) error {
	for {
		err := c.OnChange(ctx, []string{changeType}, func() (bool, error) {
			limited, cancel := context.WithTimeout(ctx, defaultTimeout)
			defer cancel()
			return look(limited)
		})
		if !passing(err) && !errors.Is(err, cluster.ErrOverQuota) {
			return err
		}
		if wait.Sleep(ctx, reconnectTo); ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}
