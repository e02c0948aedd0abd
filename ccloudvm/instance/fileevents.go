package instance

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/ccloudvm/watch"
	"github.com/ciaocloud/ciao/internal/wait"
)

// withFileEvents returns the shares of a running instance with their FileEvents set.
func withFileEvents(shares []ccloudvm.Share, run state.Run, supervised bool) []ccloudvm.Share {
	shares = slices.Clone(shares)
	for i, s := range shares {
		status := cmp.Or(run.FileEvents[s.Tag], watch.Starting)
		if !supervised {
			status = "off: the instance has no supervisor"
		} else if run.FileEvents == nil {
			status = "off: restart the instance"
		}
		shares[i].FileEvents = cmp.Or(supervisor.NoFileEvents(s), status)
	}
	return shares
}

// fileEventsLimit is how long a command waits for file events, with hardware virtualisation.
const fileEventsLimit = 500 * time.Millisecond

// AwaitFileEvents waits briefly while file events are starting: a watcher that starts before them
// sees nothing in subdirectories.
func (m *Manager) AwaitFileEvents(ctx context.Context, name string) {
	r, err := m.Layout.Load(name)
	if err != nil || !r.Complete {
		return
	}
	run, _ := m.Layout.Run(name)
	ctx, cancel := context.WithTimeout(ctx, run.Stretch(fileEventsLimit))
	defer cancel()
	supervised := state.Held(m.Layout.File(name, state.SupervisorLockFile))
	starting := func(s ccloudvm.Share) bool { return s.FileEvents == watch.Starting }
	for slices.ContainsFunc(withFileEvents(r.Shares, run, supervised), starting) && wait.Sleep(ctx, 20*time.Millisecond) == nil {
		run, _ = m.Layout.Run(name)
	}
}
