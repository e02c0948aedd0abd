package move

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// migrator returns the driver of a manifest's VMs, or nil.
func (m *Mover) migrator() driver.Migrator {
	migrator, _ := m.host.Driver(cluster.KindVM).(driver.Migrator)
	return migrator
}

// emigration tracks the transfer of one VM.
type emigration struct {
	caughtUp chan struct{}
	done     chan struct{} // closed only after a success
}

// emigrate starts sending the VMs. They wait for the last pass until proceed is closed.
func (s *source) emigrate(ctx context.Context) {
	for n, one := range s.manifest.VMs {
		e := &emigration{caughtUp: make(chan struct{}), done: make(chan struct{})}
		how := driver.Emigration{
			Streams:  vmStreams(s.link, n),
			Live:     one.Blueprint != nil,
			Grace:    s.grace(one.ID),
			MaxPause: s.maxPause(),
			Pausing:  s.pause,
			Report:   func(p cluster.CopyProgress) { s.progress.setVM(one.ID, p) },
			CaughtUp: func(ctx context.Context) error {
				close(e.caughtUp)
				select {
				case <-s.proceed:
					return nil
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			},
		}
		for _, p := range s.manifest.Parts {
			if p.VM == one.ID {
				how.Disks = append(how.Disks, driver.DiskCopy{Role: p.Role, Volume: p.Volume, From: p.disk})
			}
		}
		s.emigrations = append(s.emigrations, e)
		s.workers.Go(func() {
			if err := s.migrator().Emigrate(ctx, one.ID, how); err != nil {
				s.attempt.cancel(s.explain(ctx, err))
				return
			}
			close(e.done)
		})
	}
}

// awaitVMs waits until the emigration of every VM has closed the chosen channel.
func (s *source) awaitVMs(ctx context.Context, event func(*emigration) <-chan struct{}) error {
	for _, e := range s.emigrations {
		select {
		case <-event(e):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
