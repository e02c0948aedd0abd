package mirror

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// activateUploads marks an uploaded image as active once a second controller has a copy, no other
// controller is up, or the wait for a copy has timed out. It returns the next such deadline.
func (m *Mirror) activateUploads(ctx context.Context, view store.Reader, stored map[string]bool) (due time.Time, err error) {
	alone := !slices.ContainsFunc(m.peers(view, ""), func(p peer) bool { return p.up })
	var ready []cluster.Image
	idle, now := map[string]time.Time{}, time.Now()
	m.mu.Lock()
	for image := range state.Images.All(view) {
		if image.Holder == "" || !stored[image.Digest] {
			continue
		}
		since, known := m.idle[image.Digest]
		if !known {
			since = now
		}
		idle[image.Digest] = since
		if end := since.Add(m.scaled(patience)); image.Holder == m.Own && !alone && now.Before(end) {
			due = earlier(due, end)
		} else {
			ready = append(ready, image)
		}
	}
	m.idle = idle
	m.mu.Unlock()
	for _, image := range ready {
		failure := m.activate(ctx, image)
		if failure == nil && image.Holder == m.Own && !alone {
			m.Logger.Warn("no other controller has copied an image, so only this one has it", "image", image.Name)
		}
		err = errors.Join(err, failure)
	}
	return due, err
}

// activate does nothing if the image has been deleted, activated or uploaded again since.
func (m *Mirror) activate(ctx context.Context, seen cluster.Image) error {
	_, err := m.Store.Update(ctx, func(tx store.Tx) error {
		image, err := state.Images.Get(tx, seen.ID)
		if err != nil || image.Holder != seen.Holder || image.Digest != seen.Digest {
			return nil
		}
		image.State, image.Holder, image.Reason = cluster.ImageActive, "", ""
		return state.Images.Update(tx, image)
	})
	return cluster.Wrap(err, "activate image %s", seen.Name)
}

// noteRead extends the wait of a held upload.
func (m *Mirror) noteRead(digest string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, held := m.idle[digest]; held {
		m.idle[digest] = time.Now()
	}
}
