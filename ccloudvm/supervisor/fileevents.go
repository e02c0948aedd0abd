package supervisor

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/watch"
)

// relayFileEvents is the service that wakes the guest's file watchers when the host changes a file.
func (s *supervisor) relayFileEvents(ctx context.Context, g *guestos.Guest) error {
	return watch.Relay{
		Mounts: func() ([]watch.Mount, <-chan struct{}) {
			r, changed := s.live.get()
			var mounts []watch.Mount
			for _, share := range r.Shares {
				if NoFileEvents(share) == "" {
					mounts = append(mounts, watch.Mount{Tag: share.Tag, Path: share.Path, MappedOwners: strings.HasPrefix(share.SecurityModel, "mapped")})
				}
			}
			return mounts, changed
		},
		MaxOpenFiles: maxOpenFiles(),
		Skip:         unwatched(s.layout),
		Report: func(tag, status string) {
			s.note(func(r *state.Run) {
				if r.FileEvents[tag] = status; status == "" {
					delete(r.FileEvents, tag)
				}
			})
		},
	}.Run(ctx, g)
}

// unwatched matches the directories that change all the time while the user edits nothing: the
// hidden ones in the home directory, and our own, where the guest's disk is.
func unwatched(l state.Layout) func(path string) bool {
	home, _ := os.UserHomeDir()
	home, _ = filepath.EvalSymlinks(home)
	state, _ := filepath.EvalSymlinks(l.State)
	return func(path string) bool {
		return path == state || filepath.Dir(path) == home && strings.HasPrefix(filepath.Base(path), ".")
	}
}

// NoFileEvents returns the status of a share that can have no file events, or "".
func NoFileEvents(s ccloudvm.Share) string {
	switch {
	case s.Backend == ccloudvm.BackendSync:
		return "off: the guest has a copy"
	case s.ReadOnly:
		return "off: the mount is read-only"
	}
	return ""
}
