// Package mirror keeps the contents of all images on every controller of a replicated store. Each
// controller runs a [Mirror], which pulls from the others. Start reading at [Mirror.Run].
//
// # Guarantees
//
//   - A verified upload (cluster.Image.Holder) is activated by the second controller that has it.
//     Its holder activates it only if no other controller is up, or none has read it for a while.
//   - A copy becomes a blob only if it has the right digest. It leaves the disk's reserve free, and
//     continues after an interruption.
//   - Files are removed only if the store's newest rows do not need them.
package mirror

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/blob"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Times at a scale of 1.
const (
	silence    = 10 * time.Second // after which a request to another controller fails
	patience   = 20 * time.Second // how long a holder waits for a peer to read its upload; exceeds silence
	firstPause = time.Second      // after a failure; it doubles with each failure of a copy
	lastPause  = time.Minute
)

// Mirror replicates image contents to and from one controller. It is safe for concurrent use.
type Mirror struct {
	Store     store.Store
	Blobs     *blob.Store
	Own       string       // this controller's API address, as in its row; not empty
	HTTP      *http.Client // presents the controller's certificate, and has no timeout
	Logger    *slog.Logger
	TimeScale float64 // multiplies all times; 0 is 1

	copying wait.Locks // by digest
	once    sync.Once
	nudges  chan struct{}

	mu     sync.Mutex
	copies map[string]*copyState // by the digest of a missing content
	idle   map[string]time.Time  // by the digest of a held upload: since when nobody has read it
}

// Address is the name under which this controller holds uploads.
func (m *Mirror) Address() string { return m.Own }

// Missing is the number of active images whose content this controller lacks.
func (m *Mirror) Missing() (images int) {
	for image := range state.Images.All(m.Store.Latest()) {
		if image.State == cluster.ImageActive && !m.Blobs.Has(image.Digest) {
			images++
		}
	}
	return images
}

// Run fetches missing contents, activates uploads and removes unused files. It returns nil when ctx
// ends, and an error if the store closes.
func (m *Mirror) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// A round reads the newest rows, so a resync can stand for any number of commits.
	commits := m.Store.Watch(ctx, store.WatchOptions{Buffer: 1, Tables: []string{state.Images.Name(), state.Controllers.Name()}})
	for due := (time.Time{}); ; {
		var alarm <-chan time.Time
		if !due.IsZero() {
			alarm = time.After(time.Until(due))
		}
		open := true
		select {
		case <-alarm:
		case <-m.nudged():
		case _, open = <-commits:
		}
		if ctx.Err() != nil {
			return nil
		}
		if !open {
			return fmt.Errorf("mirror images: %w: the store has closed", cluster.ErrUnavailable)
		}
		var err error
		if due, err = m.round(ctx, &running); err != nil && ctx.Err() == nil {
			m.Logger.Warn("cannot bring the images up to date; retrying", "error", err)
			due = earlier(due, time.Now().Add(m.scaled(firstPause)))
		}
	}
}

// round runs one pass. It returns the time at which the next is due even if nothing changes, or the
// zero time.
func (m *Mirror) round(ctx context.Context, running *sync.WaitGroup) (due time.Time, err error) {
	view := m.Store.Latest() // before the list, so that no sweep removes a listed blob that it needs
	stored, unfinished, err := m.Blobs.List(ctx)
	if err != nil {
		return due, err
	}
	due = m.startCopies(ctx, view, stored, running)
	next, err := m.activateUploads(ctx, view, stored)
	if hasGarbage(inUse(view), stored, unfinished) { // even after an error: the disk may be full
		err = cmp.Or(m.sweep(ctx), err)
	}
	return earlier(due, next), err
}

// inUse returns the digests and the ids of uploads that images need.
func inUse(r store.Reader) map[string]bool {
	used := map[string]bool{}
	for image := range state.Images.All(r) {
		if image.State == cluster.ImageUploading {
			used[image.ID] = true
		}
		if image.Verified() {
			used[image.Digest] = true
		}
	}
	return used
}

func hasGarbage(used, stored map[string]bool, unfinished []string) bool {
	for digest := range stored {
		if !used[digest] {
			return true
		}
	}
	for _, name := range unfinished {
		if !used[name] || stored[name] {
			return true
		}
	}
	return false
}

// sweep fails without a quorum, because this controller's rows may then be stale.
func (m *Mirror) sweep(ctx context.Context) error {
	return m.Blobs.Sweep(ctx, func() (map[string]bool, error) {
		if err := m.Store.Sync(ctx); err != nil {
			return nil, err
		}
		return inUse(m.Store.Latest()), nil
	})
}

func (m *Mirror) nudged() chan struct{} {
	m.once.Do(func() { m.nudges = make(chan struct{}, 1) })
	return m.nudges
}

// nudge causes a round.
func (m *Mirror) nudge() {
	select {
	case m.nudged() <- struct{}{}:
	default:
	}
}

func (m *Mirror) scaled(d time.Duration) time.Duration {
	return time.Duration(cmp.Or(m.TimeScale, 1) * float64(d))
}

// earlier returns the earlier of two times, where zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
