package guestos

import (
	"context"
	"crypto/rand"
	"time"
)

// SetClock gives the guest the host's time, unless it is right to a second. It also reseeds the
// guest's random numbers.
func (g *Guest) SetClock(ctx context.Context) error {
	if _, err := g.Guestd(ctx); err != nil { // first, because that may take a while
		return err
	}
	return g.call(ctx, "clock", object{"now": now(), "entropy": entropy()}, nil)
}

func now() float64 { return float64(time.Now().UnixMicro()) / 1e6 }

func entropy() string { return rand.Text() + rand.Text() }
