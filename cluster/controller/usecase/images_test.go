package usecase

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/blob"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

// interrupted lets something happen just before a sweep, or just after a part of an upload.
type interrupted struct {
	Blobs
	beforeSweep, afterAppend func()
}

func (b *interrupted) Sweep(ctx context.Context, inUse func() (map[string]bool, error)) error {
	b.beforeSweep()
	return b.Blobs.Sweep(ctx, inUse)
}

func (b *interrupted) Append(id string, offset, limit int64, r io.Reader) (int64, error) {
	defer b.afterAppend()
	return b.Blobs.Append(id, offset, limit, r)
}

func withImages(t *testing.T) (*Controller, *interrupted) {
	t.Helper()
	db := looptest.Open(t)
	files, err := blob.Open(t.TempDir())
	require.NoError(t, err)
	blobs := &interrupted{Blobs: files, beforeSweep: func() {}, afterAppend: func() {}}
	c, err := New(Config{Store: db, Blobs: blobs, MaxImage: 1 << 20})
	require.NoError(t, err)
	return c, blobs
}

func sector() io.Reader { return bytes.NewReader(make([]byte, 512)) }

// Whoever deletes an image or a tenant starts a sweep, while others upload.
func TestSweepSparesAnUploadThatBeginsMeanwhile(t *testing.T) {
	c, blobs := withImages(t)
	blobs.beforeSweep = func() {
		_, err := c.CreateImage(t.Context(), Operator, ImageRequest{Name: "disk", Bytes: 1024})
		require.NoError(t, err)
		_, err = c.UploadImage(t.Context(), Operator, "disk", 0, sector())
		require.NoError(t, err)
	}
	require.NoError(t, c.SweepImages(t.Context()))
	image, err := c.UploadImage(t.Context(), Operator, "disk", 512, sector())
	if err != nil || image.State != cluster.ImageActive {
		t.Errorf("after the rest of its content the image is %+v, %v", image, err)
	}
}

// lagging is the store of a controller that sees the commits of others only when it asks.
type lagging struct {
	store.Store
	seen store.Reader
}

func (l *lagging) View(_ context.Context, fn func(store.Reader) error) error { return fn(l.seen) }

func (l *lagging) Sync(context.Context) error {
	l.seen = l.Latest()
	return nil
}

func TestSweepSparesTheImagesOfAnotherController(t *testing.T) {
	c, blobs := withImages(t)
	other, err := New(Config{Store: &lagging{c.store, c.store.Latest()}, Blobs: blobs})
	require.NoError(t, err)
	for name, size := range map[string]int64{"whole": 512, "half": 1024} {
		_, err = c.CreateImage(t.Context(), Operator, ImageRequest{Name: name, Bytes: size})
		require.NoError(t, err)
		_, err = c.UploadImage(t.Context(), Operator, name, 0, sector())
		require.NoError(t, err)
	}
	require.NoError(t, other.SweepImages(t.Context()))
	_, content, err := c.OpenImage(t.Context(), Operator, "whole")
	require.NoError(t, err)
	content.Close()
	_, err = c.UploadImage(t.Context(), Operator, "half", 512, sector())
	require.NoError(t, err)
}

func TestReplacedImageLeavesNoUpload(t *testing.T) {
	c, blobs := withImages(t)
	request := ImageRequest{Name: "disk", Bytes: 513}
	first, err := c.CreateImage(t.Context(), Operator, request)
	require.NoError(t, err)
	if _, err := c.UploadImage(t.Context(), Operator, "disk", 0, bytes.NewReader(make([]byte, 513))); !errors.Is(err, cluster.ErrInvalid) {
		t.Fatalf("%v, want a refusal", err)
	}
	_, err = c.UploadImage(t.Context(), Operator, "disk", 0, sector())
	require.NoError(t, err)
	_, err = c.CreateImage(t.Context(), Operator, request)
	require.NoError(t, err)
	if left := blobs.Uploaded(first.ID); left != 0 {
		t.Errorf("%d bytes are left that no image counts", left)
	}
}

func TestArchiveCountsUnpacked(t *testing.T) {
	c, blobs := withImages(t)
	tenant, err := c.CreateTenant(t.Context(), TenantRequest{Name: "blue"})
	require.NoError(t, err)
	require.NoError(t, c.update(t.Context(), func(tx store.Tx) error {
		return state.SetAllowances(tx, tenant.ID, map[string]cluster.Limit{"stored_images_mib": 1})
	}))
	upload := func(name string) (digest string, err error) {
		layer := archivetest.Files{name: make([]byte, 700<<10)}.Tar(t)
		data := archivetest.OCI(t, archivetest.Image{Layers: [][]byte{layer}, Compression: "gzip"})
		_, err = c.CreateImage(t.Context(), tenant.ID, ImageRequest{Name: name, Bytes: int64(len(data)), Digest: archivetest.Digest(data)})
		require.NoError(t, err)
		_, err = c.UploadImage(t.Context(), tenant.ID, name, 0, bytes.NewReader(data))
		return archivetest.Digest(data), err
	}
	_, err = upload("first")
	require.NoError(t, err)
	digest, err := upload("second")
	if !errors.Is(err, cluster.ErrOverQuota) {
		t.Errorf("%v, want it over the quota", err)
	}
	if image, err := c.Image(t.Context(), tenant.ID, "second"); err != nil || image.State != cluster.ImageUploading || image.Reason == "" {
		t.Errorf("%+v, %v; want it refused", image, err)
	}
	if _, err := blobs.Open(digest); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("its content was kept: %v", err)
	}
}

func TestImageIsDeletedDuringItsUpload(t *testing.T) {
	c, blobs := withImages(t)
	image, err := c.CreateImage(t.Context(), Operator, ImageRequest{Name: "disk", Bytes: 512})
	require.NoError(t, err)
	blobs.afterAppend = func() { require.NoError(t, c.DeleteImage(t.Context(), Operator, "disk")) }
	_, err = c.UploadImage(t.Context(), Operator, "disk", 0, sector())
	if !errors.Is(err, cluster.ErrNotFound) || blobs.Uploaded(image.ID) != 0 {
		t.Errorf("%v, and %d bytes are left; want that the image is not found", err, blobs.Uploaded(image.ID))
	}
}

// A client whose connection broke sends the rest again, while its first request still runs.
func TestUploadIsCompletedByAnother(t *testing.T) {
	c, blobs := withImages(t)
	_, err := c.CreateImage(t.Context(), Operator, ImageRequest{Name: "disk", Bytes: 512})
	require.NoError(t, err)
	blobs.afterAppend = func() {
		blobs.afterAppend = func() {}
		_, err := c.UploadImage(t.Context(), Operator, "disk", 512, bytes.NewReader(nil))
		require.NoError(t, err)
	}
	if image, err := c.UploadImage(t.Context(), Operator, "disk", 0, sector()); !errors.Is(err, cluster.ErrConflict) || image.State != cluster.ImageActive {
		t.Errorf("%+v, %v; want an active image and a conflict", image, err)
	}
}

func TestTargetOfAMoveGetsImagesWhileItReceives(t *testing.T) {
	c, _ := withImages(t)
	vm := cluster.Instance{ID: "i", Tenant: "red", Node: "n1", Image: &cluster.ImageContent{Digest: "sha256:1"}}
	for phase, allowed := range map[cluster.MovePhase]bool{cluster.MoveCopying: true, cluster.MoveUndoing: false} {
		m := cluster.Move{ID: "m", Tenant: "red", Instances: []string{vm.ID}, From: "n1", To: "n2", Attempt: "a", Phase: phase}
		require.NoError(t, c.update(t.Context(), func(tx store.Tx) error { return errors.Join(state.Instances.Put(tx, vm), state.Moves.Put(tx, m)) }))
		if _, err := c.OpenBlob(t.Context(), "n2", vm.Image.Digest); errors.Is(err, cluster.ErrPermission) == allowed {
			t.Errorf("%s: the target got %v", phase, err)
		}
	}
}
