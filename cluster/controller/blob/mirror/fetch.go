package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// urgency is the priority of a copy, and also its concurrency limit: a copy starts only while fewer
// copies than its urgency are running, so that long, less urgent copies cannot block it.
type urgency int

const (
	routine   urgency = 2
	requested urgency = 4  // by a node or a user
	awaited   urgency = 16 // by an upload
)

// copyState is the state of a missing content.
type copyState struct {
	image     cluster.Image // an image with this content, preferably one with a Holder
	peers     []peer        // the sources to try; a change ends the pause
	requested bool
	running   bool
	pause     time.Duration // after the last failure
	retry     time.Time     // when the pause ends
}

func (c *copyState) urgency() urgency {
	switch {
	case c.image.Holder != "":
		return awaited
	case c.requested:
		return requested
	}
	return routine
}

// startCopies starts the most urgent copies. It returns the time of the next retry.
func (m *Mirror) startCopies(ctx context.Context, view store.Reader, stored map[string]bool, group *sync.WaitGroup) (due time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateCopies(view, stored)
	queue, running, now := slices.Collect(maps.Values(m.copies)), 0, time.Now()
	for _, c := range queue {
		if c.running {
			running++
		}
	}
	sorting.Sort(queue, func(a, b *copyState) int { // failures last, so that they starve no others
		return cmp.Or(cmp.Compare(b.urgency(), a.urgency()), cmp.Compare(a.pause, b.pause), b.image.Created.Compare(a.image.Created))
	})
	for _, c := range queue {
		switch {
		case c.running || len(c.peers) == 0:
		case now.Before(c.retry):
			due = earlier(due, c.retry)
		case running < int(c.urgency()):
			c.running, running = true, running+1
			image, peers := c.image, c.peers
			group.Go(func() { m.finish(ctx, c, peers, m.fetch(ctx, image, peers)) })
		}
	}
	return due
}

// updateCopies updates m.copies to hold only missing contents and running copies. m.mu is held.
func (m *Mirror) updateCopies(view store.Reader, stored map[string]bool) {
	missing := map[string]cluster.Image{}
	for image := range state.Images.All(view) {
		if image.Verified() && !stored[image.Digest] && missing[image.Digest].Holder == "" {
			missing[image.Digest] = image
		}
	}
	maps.DeleteFunc(m.copies, func(digest string, c *copyState) bool { return !c.running && missing[digest].ID == "" })
	for digest, image := range missing {
		c, peers := m.copyOf(digest), m.peers(view, image.Holder)
		if !slices.Equal(c.peers, peers) {
			c.peers, c.pause, c.retry = peers, 0, time.Time{}
		}
		c.image = image
	}
}

// copyOf returns the state of a content, which it creates if necessary. m.mu is held.
func (m *Mirror) copyOf(digest string) *copyState {
	if m.copies == nil {
		m.copies = map[string]*copyState{}
	}
	if m.copies[digest] == nil {
		m.copies[digest] = &copyState{}
	}
	return m.copies[digest]
}

// request moves a missing content forward in the queue.
func (m *Mirror) request(digest string) {
	defer m.nudge()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.copyOf(digest).requested = true
}

// finish records the outcome of asking some peers for a copy.
func (m *Mirror) finish(ctx context.Context, c *copyState, asked []peer, failure error) {
	defer m.nudge()
	m.mu.Lock()
	defer m.mu.Unlock()
	c.running = false
	if failure == nil || ctx.Err() != nil || !slices.Equal(c.peers, asked) {
		return
	}
	if c.pause == 0 && state.Images.Has(m.Store.Latest(), c.image.ID) {
		m.Logger.Warn("cannot fetch an image from another controller; retrying", "image", c.image.Name, "error", failure)
	}
	c.pause = min(max(2*c.pause, m.scaled(firstPause)), m.scaled(lastPause))
	c.retry = time.Now().Add(c.pause)
}

// CatchUp tries once to fetch the content of every active image, without waiting for its turn in
// the queue. Check afterwards what is still missing.
func (m *Mirror) CatchUp(ctx context.Context) {
	defer m.nudge()
	view := m.Store.Latest()
	for image := range state.Images.All(view) {
		if image.State != cluster.ImageActive || ctx.Err() != nil {
			continue
		}
		if err := m.fetch(ctx, image, m.peers(view, "")); err != nil {
			m.Logger.Warn("cannot fetch an image from another controller", "image", image.Name, "error", err)
		}
	}
}

// fetch copies an image's content from the first peer that has an intact one.
func (m *Mirror) fetch(ctx context.Context, image cluster.Image, peers []peer) error {
	unlock, err := m.copying.Lock(ctx, image.Digest)
	if err != nil {
		return err
	}
	defer unlock()
	if m.Blobs.Has(image.Digest) {
		return nil
	}
	free, err := m.Blobs.Free()
	if needed := image.Bytes - m.Blobs.Uploaded(image.Digest); err == nil && free < needed {
		err = fmt.Errorf("%w: this controller's disk has no room for %d MiB; free some space", cluster.ErrNoCapacity, needed>>20)
	}
	if err != nil {
		return err
	}
	var failures []failure
	for _, p := range peers {
		err := m.fetchFrom(ctx, p.address, image)
		if err == nil || errors.Is(err, cluster.ErrNoCapacity) || !state.Images.Has(m.Store.Latest(), image.ID) {
			return err
		}
		failures = append(failures, failure{p.address, err})
	}
	return unobtainable(failures)
}

func (m *Mirror) fetchFrom(ctx context.Context, address string, image cluster.Image) error {
	if offset := m.Blobs.Uploaded(image.Digest); offset < image.Bytes {
		body, _, err := m.get(ctx, address, image.Digest, offset)
		if err != nil {
			return err
		}
		defer body.Close()
		if _, err := m.Blobs.Append(image.Digest, offset, image.Bytes, body); err != nil {
			return err
		}
	}
	return m.Blobs.CompleteCopy(ctx, image.Digest)
}
