package usecase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
)

// UploadImage appends to the content of an image at offset, and activates the image once it is
// complete and verified. After an error the returned image says how much was received: 0 if the
// content was refused. ErrConflict: another upload is running, the image is active, or offset is
// not the number of bytes that this controller has received.
//
// With a mirror, the call that completes the content returns once the mirror has activated the
// image. Other calls get ErrConflict meanwhile, as they do while the content is being verified.
func (c *Controller) UploadImage(ctx context.Context, scope, ref string, offset int64, content io.Reader) (ImageUpload, error) {
	blobs, err := c.imageStore()
	if err != nil {
		return ImageUpload{}, err
	}
	found, err := read(ctx, c, func(r store.Reader) (cluster.Image, error) { return findOwn(r, state.Images, scope, ref) })
	if err != nil {
		return ImageUpload{}, err
	}
	image := c.progressOf(found)
	if image.State != cluster.ImageUploading {
		return image, completeAlready(ref)
	}
	if awaitsCopy(found, blobs, c.mirror) {
		return image, fmt.Errorf("image %q: %w: its content is being copied to a second controller; wait until it is active", ref, cluster.ErrConflict)
	}
	size, err := blobs.Append(image.ID, offset, image.Bytes, content)
	if err != nil {
		return c.failedUpload(ctx, blobs, image, err)
	}
	image.Uploaded = size
	if size < image.Bytes {
		return image, nil
	}
	if image, err = c.completeImage(ctx, blobs, image.Image); err != nil || image.State == cluster.ImageActive {
		return image, err
	}
	image.Image, err = awaitActive(ctx, c.store, image.Image)
	return image, err
}

// awaitsCopy reports whether this controller holds a complete upload that is not active yet.
func awaitsCopy(image cluster.Image, blobs Blobs, mirror Mirror) bool {
	return mirror != nil && image.Holder != "" && blobs.Has(image.Digest)
}

// copyTimeout bounds a request's wait for the second copy, which continues without the request.
const copyTimeout = time.Hour

// awaitActive returns an image once a mirror has activated it.
func awaitActive(ctx context.Context, db store.Store, image cluster.Image) (cluster.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	for range db.Watch(ctx, store.WatchOptions{Buffer: 1, Tables: []string{state.Images.Name()}}) {
		now, err := state.Images.Get(db.Latest(), image.ID)
		if err != nil {
			return image, state.NoSuch("image", image.Name)
		}
		if now.State == cluster.ImageActive {
			return now, nil
		}
	}
	return image, fmt.Errorf("image %q: %w: its content is still being copied to a second controller; wait until it is active",
		image.Name, cluster.ErrUnavailable)
}

// failedUpload explains a failed upload. If another client has deleted or completed the image
// meanwhile, it discards what was written since.
func (c *Controller) failedUpload(ctx context.Context, blobs Blobs, image ImageUpload, failure error) (ImageUpload, error) {
	now, err := c.Image(ctx, Operator, image.ID)
	switch {
	case errors.Is(err, cluster.ErrNotFound):
		failure = state.NoSuch("image", image.Name)
	case err == nil && now.State == cluster.ImageActive:
		image, failure = now, completeAlready(image.Name)
	case errors.Is(failure, fs.ErrNotExist):
		return image, fmt.Errorf("image %q: %w: another upload of it has just finished; check the image and try again", image.Name, cluster.ErrConflict)
	default:
		return image, fmt.Errorf("image %q: %w", image.Name, failure)
	}
	_ = blobs.Discard(image.ID) // or the next sweep does
	return image, failure
}

func completeAlready(name string) error {
	return fmt.Errorf("image %q: %w: its upload is complete and it cannot change; delete it and create it again", name, cluster.ErrConflict)
}

// completeImage finishes even if the uploader leaves, so that the content need not be checked
// twice.
func (c *Controller) completeImage(ctx context.Context, blobs Blobs, image cluster.Image) (ImageUpload, error) {
	ctx = context.WithoutCancel(ctx)
	change := func(apply func(*cluster.Image)) error {
		var current cluster.Image
		err := c.update(ctx, func(tx store.Tx) (err error) {
			if current, err = state.Images.Get(tx, image.ID); err != nil {
				return state.NoSuch("image", image.Name) // deleted meanwhile
			}
			if current.State == cluster.ImageActive { // by an upload to another controller
				return completeAlready(image.Name)
			}
			apply(&current)
			return state.Images.Update(tx, current)
		})
		if err == nil {
			image = current
		}
		return err
	}
	stored := false
	err := blobs.Complete(ctx, image, c.maxImage, func(found cluster.Image) error {
		stored = true
		architecture, err := settleArchitecture(c.store.Latest(), image, found)
		if err != nil {
			return err
		}
		return change(func(i *cluster.Image) {
			i.State, i.Holder, i.Reason = cluster.ImageActive, "", ""
			if c.mirror != nil {
				i.State, i.Holder = cluster.ImageUploading, c.mirror.Address()
			}
			i.Architecture = architecture
			i.Digest, i.Format, i.DiskBytes, i.UnpackedBytes = found.Digest, found.Format, found.DiskBytes, found.UnpackedBytes
		})
	})
	if err == nil {
		return ImageUpload{Image: image, Uploaded: image.Bytes}, nil
	}
	if stored && !errors.Is(err, cluster.ErrUnavailable) { // else the commit may still happen
		c.trySweep(ctx)
	}
	if !errors.Is(err, cluster.ErrInvalid) && !errors.Is(err, cluster.ErrOverQuota) {
		return c.failedUpload(ctx, blobs, c.progressOf(image), err)
	}
	failed := change(func(i *cluster.Image) { i.Reason = state.Clip(err.Error()) })
	return ImageUpload{Image: image}, cmp.Or(failed, fmt.Errorf("image %q: %w", image.Name, err))
}

// settleArchitecture returns the architecture of a checked upload. It refuses a container image
// that no node runs, unless the uploader has declared its architecture. Disks and plain files are
// accepted, because they may be meant for a volume.
func settleArchitecture(r store.Reader, announced, found cluster.Image) (cluster.Architecture, error) {
	nodes := state.Architectures(r, func(cluster.Node) bool { return true })
	switch a := found.Architecture; {
	case len(nodes) != 1:
		return a.OrDefault(), nil
	case a.Allows(nodes[0]), announced.Architecture != "", announced.Format == cluster.FormatTar, found.Format.Suits(cluster.KindVM):
		return cmp.Or(a, nodes[0]), nil
	default:
		err := fmt.Errorf("%w: the image is for linux/%s, and all nodes are %s; get that variant with `%s`, or add --arch %[2]s if such a node will join",
			cluster.ErrInvalid, a, nodes[0], imagearchive.CopyCommand(nodes[0]))
		return "", cluster.WithCause(err, cluster.CauseArchitecture)
	}
}
