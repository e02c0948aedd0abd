package usecase

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/blob"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// idleMirror activates nothing, and has every content.
type idleMirror struct{}

func (idleMirror) Address() string { return "first:8889" }

func (idleMirror) Open(context.Context, string) (io.ReadSeekCloser, error) {
	return struct {
		io.ReadSeeker
		io.Closer
	}{strings.NewReader("relayed"), io.NopCloser(nil)}, nil
}

// besideOf returns a controller with the store of c, and its own directory of images.
func besideOf(t *testing.T, c *Controller, mirror Mirror) *Controller {
	files, err := blob.Open(t.TempDir())
	require.NoError(t, err)
	other, err := New(Config{Store: c.store, Blobs: files, Mirror: mirror})
	require.NoError(t, err)
	return other
}

func TestUploadWaitsForTheMirror(t *testing.T) {
	c, _ := withImages(t)
	c.mirror = idleMirror{}
	other, ctx := besideOf(t, c, idleMirror{}), t.Context()
	created, err := c.CreateImage(ctx, Operator, ImageRequest{Name: "disk", Bytes: 512})
	require.NoError(t, err)
	commits, done := c.store.Watch(ctx, store.WatchOptions{After: c.store.Latest().Revision()}), make(chan ImageUpload, 1)
	go func() {
		image, _ := c.UploadImage(ctx, Operator, "disk", 0, sector())
		done <- image
	}()
	<-commits
	require.NoError(t, c.SweepImages(ctx))

	// Clients poll on this answer, as they do during a long check.
	held, err := c.UploadImage(ctx, Operator, "disk", 512, bytes.NewReader(nil))
	if !errors.Is(err, cluster.ErrConflict) || held.State != cluster.ImageUploading || held.Uploaded != 512 || held.Holder != "first:8889" {
		t.Fatalf("%+v, %v; want a conflict, and a complete upload", held, err)
	}
	if image, err := other.Image(ctx, Operator, created.ID); err != nil || image.Uploaded != 0 {
		t.Errorf("%+v, %v; want the upload to start again on another controller", image, err)
	}

	held.State, held.Holder = cluster.ImageActive, ""
	require.NoError(t, c.update(ctx, func(tx store.Tx) error { return state.Images.Update(tx, held.Image) }))
	if image := <-done; image.State != cluster.ImageActive {
		t.Errorf("the upload returns %+v", image)
	}
	_, content, err := other.OpenImage(ctx, Operator, "disk")
	require.NoError(t, err)
	if data, _ := io.ReadAll(content); string(data) != "relayed" {
		t.Errorf("another controller reads %q", data)
	}
}

// No lock on a file keeps uploads to two controllers apart.
func TestActiveImageKeepsItsContent(t *testing.T) {
	c, blobs := withImages(t)
	_, err := c.CreateImage(t.Context(), Operator, ImageRequest{Name: "disk", Bytes: 512})
	require.NoError(t, err)
	var first ImageUpload
	blobs.afterAppend = func() {
		first, err = besideOf(t, c, nil).UploadImage(t.Context(), Operator, "disk", 0, strings.NewReader(strings.Repeat("x", 512)))
		require.NoError(t, err)
	}
	if image, err := c.UploadImage(t.Context(), Operator, "disk", 0, sector()); !errors.Is(err, cluster.ErrConflict) || image.Digest != first.Digest {
		t.Errorf("%+v, %v; want a conflict, and the digest %s", image, err, first.Digest)
	}
}
