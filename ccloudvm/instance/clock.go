package instance

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// A guest's clock stops while the guest is paused or its host sleeps, and does not follow when
// somebody sets the host's clock.

const (
	clockEvery  = 2 * time.Second // between readings of the host's clock
	clockJump   = time.Second     // what counts as a jump
	clockEffort = 2 * time.Minute // for a guest that does not answer
)

// moment is a reading of the host's wall clock and of its monotonic clock, which stops while the
// host sleeps.
type moment struct {
	wall  time.Time
	awake time.Duration
}

// clocks reads both clocks.
func clocks(since time.Time) moment {
	now := time.Now()
	return moment{now.Round(0), now.Sub(since)} // Round strips the monotonic reading
}

// jumped reports whether the wall clock diverged from the monotonic clock between two readings.
func jumped(before, now moment) bool {
	return (now.wall.Sub(before.wall) - (now.awake - before.awake)).Abs() >= clockJump
}

// keepTime sets the guest's clock whenever it may differ from the host's.
func (s *supervisor) keepTime(ctx context.Context) {
	tick := time.NewTicker(clockEvery)
	defer tick.Stop()
	began := time.Now()
	for before := clocks(began); ; before = clocks(began) {
		select {
		case <-ctx.Done():
			return
		case <-s.resumed:
		case <-tick.C:
			if !jumped(before, clocks(began)) {
				continue
			}
		}
		if err := s.setClock(ctx); err != nil && ctx.Err() == nil {
			s.log.Error("the guest's clock may be wrong", "err", err)
		}
	}
}

// setClock gives a guest the host's time.
func setClock(ctx context.Context, client *guest.Client) error {
	script, err := templates.Read("ccloudvm/clock.sh")
	if err != nil {
		return err
	}
	now := fmt.Sprintf("%.3f", float64(time.Now().UnixMilli())/1000)
	return client.Run(ctx, guest.Command{Argv: []string{"sh", "-c", script, "clock", now}})
}

func (s *supervisor) setClock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clockEffort)
	defer cancel()
	r, _ := s.live.get() // the SSH port may have been edited
	access, err := s.layout.access(r)
	if err != nil {
		return err
	}
	client, err := guest.Wait(ctx, access)
	if err != nil {
		return err
	}
	defer client.Close()
	return setClock(ctx, client)
}
