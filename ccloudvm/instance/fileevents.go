package instance

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/watch"
	"github.com/ciaocloud/ciao/internal/wait"
)

// relayFileEvents is the service that wakes the guest's file watchers when the host changes a file.
func (s *supervisor) relayFileEvents(ctx context.Context, client *guest.Client) error {
	return watch.Relay{
		Mounts: func() ([]watch.Mount, <-chan struct{}) {
			r, changed := s.live.get()
			var mounts []watch.Mount
			for _, share := range r.Shares {
				if noFileEvents(share) == "" {
					mounts = append(mounts, watch.Mount{Tag: share.Tag, Path: share.Path, MappedOwners: strings.HasPrefix(share.SecurityModel, "mapped")})
				}
			}
			return mounts, changed
		},
		MaxOpenFiles: maxOpenFiles(),
		Skip:         s.layout.unwatched(),
		Report: func(tag, status string) {
			s.note(func(r *Run) {
				if r.FileEvents[tag] = status; status == "" {
					delete(r.FileEvents, tag)
				}
			})
		},
	}.Run(ctx, client)
}

// unwatched matches the directories that change all the time while the user edits nothing: the
// hidden ones in the home directory, and our own, where the guest's disk is.
func (l Layout) unwatched() func(path string) bool {
	home, _ := os.UserHomeDir()
	home, _ = filepath.EvalSymlinks(home)
	state, _ := filepath.EvalSymlinks(l.State)
	return func(path string) bool {
		return path == state || filepath.Dir(path) == home && strings.HasPrefix(filepath.Base(path), ".")
	}
}

// noFileEvents returns the status of a share that can have no file events, or "".
func noFileEvents(s ccloudvm.Share) string {
	switch {
	case s.Backend == ccloudvm.BackendSync:
		return "off: the guest has a copy"
	case s.ReadOnly:
		return "off: the mount is read-only"
	}
	return ""
}

// withFileEvents returns the shares of a running instance with their FileEvents set.
func withFileEvents(shares []ccloudvm.Share, run Run, supervised bool) []ccloudvm.Share {
	shares = slices.Clone(shares)
	for i, s := range shares {
		status := cmp.Or(run.FileEvents[s.Tag], watch.Starting)
		if !supervised {
			status = "off: the instance has no supervisor"
		} else if run.FileEvents == nil {
			status = "off: restart the instance"
		}
		shares[i].FileEvents = cmp.Or(noFileEvents(s), status)
	}
	return shares
}

// fileEventsLimit is how long a command waits for file events, with hardware virtualisation.
const fileEventsLimit = 500 * time.Millisecond

// AwaitFileEvents waits briefly while file events are starting: a watcher that starts before them
// sees nothing in subdirectories.
func (m *Manager) AwaitFileEvents(ctx context.Context, name string) {
	r, err := m.load(name)
	if err != nil || !r.Complete {
		return
	}
	run, _ := m.Layout.run(name)
	ctx, cancel := context.WithTimeout(ctx, run.Stretch(fileEventsLimit))
	defer cancel()
	supervised := held(m.Layout.file(name, supervisorLockFile))
	starting := func(s ccloudvm.Share) bool { return s.FileEvents == watch.Starting }
	for slices.ContainsFunc(withFileEvents(r.Shares, run, supervised), starting) && wait.Sleep(ctx, 20*time.Millisecond) == nil {
		run, _ = m.Layout.run(name)
	}
}
