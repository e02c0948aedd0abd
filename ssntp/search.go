package ssntp

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// target is an address of a server, with the state of the attempts at it.
type target struct {
	address  string
	failures int // since the last connection
	wait     backoff
	due      time.Time // of the next attempt
	busy     bool      // an attempt is under way
	problem  error     // of the last attempt, until it is logged
}

// targets are the addresses of one search, in the order of preference.
type targets []*target

// search returns a connection to the first server that accepts this client, or nil when ctx has
// ended. Its only error is ErrSuperseded.
//
// Each address is retried independently, so a silent one delays no other: a standby server that has
// refused a connection may open its port while the dial to a dead machine is still pending.
func (c *Client) search(ctx context.Context) (*link, error) {
	var racing sync.WaitGroup
	defer racing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	secured := make(chan *attempt)
	timer := time.NewTimer(0)
	defer timer.Stop()
	var all targets
	var turn time.Time // no attempt begins earlier
	for {
		select {
		case <-ctx.Done():
			return nil, nil
		case <-timer.C:
			all = all.update(c.addresses(), &c.limits)
			if next := all.next(); next != nil && !time.Now().Before(next.due) {
				a := c.newAttempt(next)
				next.busy, turn = true, time.Now().Add(c.limits.Handshake/20)
				racing.Go(func() { c.race(ctx, a, secured) })
			}
		case a := <-secured:
			l, err := c.greet(ctx, a)
			if err == nil || errors.Is(err, ErrSuperseded) {
				return l, err
			}
			limit := c.limits.RetryMax
			if a.link == nil && len(all) > 1 { // a failed dial costs no server anything; retry sooner to find a standby
				limit /= 3
			}
			a.to.busy, a.to.problem, a.to.due = false, err, time.Now().Add(a.to.wait.next(limit))
			turn = time.Time{}
			if err := all.problems(); err != nil && ctx.Err() == nil {
				c.log.Warn("cannot connect to a server; retrying", "error", err)
			}
		}
		wait := c.limits.RetryMax // by then there may be more addresses
		if next := all.next(); next != nil {
			wait = max(time.Until(next.due), time.Until(turn))
		}
		timer.Reset(wait)
	}
}

// race runs an attempt's TLS handshake, and sends the attempt on secured unless the search has
// ended.
func (c *Client) race(ctx context.Context, a *attempt, secured chan<- *attempt) {
	c.secure(ctx, a)
	select {
	case secured <- a:
	case <-ctx.Done():
		if a.link != nil {
			a.link.close(ErrClosed)
		}
	}
}

// addresses returns the configured addresses, the last working one first. There may be duplicates.
func (c *Client) addresses() []string {
	all := c.config.Addresses
	if c.config.More != nil {
		all = slices.Concat(c.config.More(), all)
	}
	if c.current != nil && slices.Contains(all, c.current.address) {
		return slices.Concat([]string{c.current.address}, all)
	}
	return all
}

// update returns one target for each distinct address. Known ones keep their state.
func (ts targets) update(addresses []string, limits *Limits) (updated targets) {
	for _, address := range addresses {
		has := func(t *target) bool { return t.address == address }
		if slices.ContainsFunc(updated, has) {
			continue
		}
		if known := slices.IndexFunc(ts, has); known >= 0 {
			updated = append(updated, ts[known])
		} else {
			updated = append(updated, &target{address: address, wait: backoff{limits: limits}})
		}
	}
	return updated
}

// next returns the idle target that is due first, or nil if all are busy.
func (ts targets) next() (first *target) {
	for _, t := range ts {
		if !t.busy && (first == nil || t.due.Before(first.due)) {
			first = t
		}
	}
	return first
}

// problems returns the errors of all targets once each has failed again, and otherwise nil.
func (ts targets) problems() (err error) {
	if slices.ContainsFunc(ts, func(t *target) bool { return t.problem == nil }) {
		return nil
	}
	for _, t := range ts {
		err, t.problem = errors.Join(err, t.problem), nil
	}
	return err
}
