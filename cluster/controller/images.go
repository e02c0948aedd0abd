package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Blobs keeps the contents of images; *Store of package blob does, and says what each method means.
type Blobs interface {
	Uploaded(id string) int64
	Free() (int64, error)
	Append(id string, offset, limit int64, r io.Reader) (size int64, err error)
	Complete(ctx context.Context, image cluster.Image, limit int64, record func(cluster.Image) error) error
	Discard(id string) error
	Open(digest string) (io.ReadSeekCloser, error)
	Sweep(ctx context.Context, inUse func() (map[string]bool, error)) error
}

// ImageRequest is an image to be created; its content is uploaded afterwards.
type ImageRequest struct {
	Name       string
	Visibility cluster.Visibility  // empty: public for the operator, private for a tenant
	Format     cluster.ImageFormat // empty: whatever the content is
	Bytes      int64               // that the content has
	Digest     string              // that the content must have; empty: any
	Project    string              // that it belongs to, if any
	Origin     string              // see cluster.Image
}

// ImageUpload is an image with how much of its content is there.
type ImageUpload struct {
	cluster.Image
	Uploaded int64
}

// imageStore returns where contents are kept, or says that this cluster keeps none.
func (c *Controller) imageStore() (Blobs, error) {
	if c.blobs == nil {
		return nil, fmt.Errorf("%w: this controller does not store images", cluster.ErrUnavailable)
	}
	return c.blobs, nil
}

// CreateImage creates an image that waits for its content. It replaces one of the same name whose
// content was refused. ErrPermission: a tenant makes private images only. ErrTooLarge,
// ErrNoCapacity: the content would not fit.
func (c *Controller) CreateImage(ctx context.Context, scope string, request ImageRequest) (ImageUpload, error) {
	blobs, err := c.imageStore()
	if err != nil {
		return ImageUpload{}, err
	}
	image := cluster.Image{
		ID: uuid.NewString(), Name: request.Name, Tenant: scope, Visibility: request.Visibility, State: cluster.ImageUploading,
		Format: request.Format, Bytes: request.Bytes, Digest: request.Digest, Created: time.Now().UTC(),
	}
	image.Visibility = cmp.Or(image.Visibility, ownVisibility(scope))
	if err := c.validateImage(image); err != nil {
		return ImageUpload{}, err
	}
	// how much room there is depends on other tenants, too
	if free, err := blobs.Free(); err != nil || free < image.Bytes {
		return ImageUpload{}, errors.Join(err, fmt.Errorf("image %q: %w: the controller's disk has no room for its %d MiB; ask an operator to free space", image.Name, cluster.ErrNoCapacity, image.Bytes>>20))
	}
	replaced := false
	err = c.update(ctx, func(tx store.Tx) (err error) {
		if replaced, err = giveUpRefused(tx, scope, image.Name); err != nil {
			return err
		}
		return state.Images.Add(tx, image)
	})
	c.noteRefusal(ctx, scope, err)
	if replaced && err == nil { // its upload may have begun again
		c.trySweep(ctx)
	}
	return ImageUpload{Image: image}, err
}

// giveUpRefused removes the image of a name if its content was refused, because whoever creates it
// again has the right file now.
func giveUpRefused(tx store.Tx, owner, name string) (removed bool, err error) {
	held, err := state.Claims.Get(tx, state.Images.Claim(owner, name))
	if err != nil {
		return false, nil // the name is free
	}
	image, err := state.Images.Get(tx, held.Owner)
	if err != nil || image.State != cluster.ImageUploading || image.Reason == "" {
		return false, nil
	}
	return true, state.Images.Remove(tx, image)
}

func (c *Controller) validateImage(image cluster.Image) error {
	var problems cluster.Problems
	problems.AddIf(!cluster.ValidImageName(image.Name), "name", "%q must be 1 to 63 lower-case letters, digits, hyphens and dots, with a letter or digit at both ends", image.Name)
	problems.AddIf(image.Format != "" && !slices.Contains(cluster.ImageFormats(), image.Format),
		"format", "%q is not an image format; use one of %v, or omit it", image.Format, cluster.ImageFormats())
	problems.AddIf(image.Digest != "" && !cluster.ValidDigest(image.Digest), "digest", "%q is not sha256: and 64 hexadecimal digits in lower case, as sha256sum prints them", image.Digest)
	problems.AddIf(image.Bytes <= 0, "bytes", "must be the size of the file, and greater than 0")
	switch image.Visibility {
	case cluster.Private:
		problems.AddIf(image.Tenant == Operator, "visibility", "a private image belongs to a tenant; act as that tenant to create it")
	case cluster.Public, cluster.Internal:
		if image.Tenant != Operator {
			return fmt.Errorf("image %q: %w: only an operator can create %s images; make it private", image.Name, cluster.ErrPermission, image.Visibility)
		}
	default:
		problems.Add("visibility", "%q is not a visibility; use public, private or internal", image.Visibility)
	}
	if err := problems.Err(); err != nil {
		return err
	}
	if image.Bytes > c.maxImage {
		return fmt.Errorf("image %q: %w: it has %d MiB; this cluster accepts %d MiB at most (controller.max_image_mib)", image.Name, cluster.ErrTooLarge, image.Bytes>>20, c.maxImage>>20)
	}
	return nil
}

// UploadImage appends to the content of an image at offset, and activates the image once all of it
// is there and right. After an error the returned image says how much is there: 0 if the content
// was wrong. ErrConflict: somebody else is uploading, the image is active, or offset is not the end
// of what is there.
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
	size, err := blobs.Append(image.ID, offset, image.Bytes, content)
	if err != nil {
		return c.failedUpload(ctx, blobs, image, err)
	}
	image.Uploaded = size
	if size < image.Bytes {
		return image, nil
	}
	return c.completeImage(ctx, blobs, image.Image)
}

// failedUpload says why an upload failed. Its file also goes when somebody else deletes or
// completes the image meanwhile, and what was written since then belongs to nobody.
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
		return change(func(i *cluster.Image) {
			i.State, i.Reason = cluster.ImageActive, ""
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

// Images lists a tenant's own and all public images; the operator sees all.
func (c *Controller) Images(ctx context.Context, scope string, p Page) ([]ImageUpload, string, error) {
	return listed(ctx, c, p, func(i ImageUpload) string { return i.ID }, func(r store.Reader) (list []ImageUpload) {
		for image := range state.Images.List(r, scope) {
			list = append(list, c.progressOf(image))
		}
		return list
	})
}

// Image looks an image up by id or name; a tenant's own goes before a public one of the same name.
func (c *Controller) Image(ctx context.Context, scope, ref string) (ImageUpload, error) {
	return read(ctx, c, func(r store.Reader) (ImageUpload, error) {
		image, err := state.Images.Find(r, scope, ref)
		return c.progressOf(image), err
	})
}

func (c *Controller) progressOf(image cluster.Image) ImageUpload {
	upload := ImageUpload{Image: image, Uploaded: image.Bytes}
	if image.State == cluster.ImageUploading && c.blobs != nil {
		upload.Uploaded = c.blobs.Uploaded(image.ID)
	}
	return upload
}

// OpenImage opens the content of an active image for reading.
func (c *Controller) OpenImage(ctx context.Context, scope, ref string) (cluster.Image, io.ReadSeekCloser, error) {
	blobs, err := c.imageStore()
	if err != nil {
		return cluster.Image{}, nil, err
	}
	image, err := c.Image(ctx, scope, ref)
	if err != nil {
		return cluster.Image{}, nil, err
	}
	if image.State != cluster.ImageActive {
		return cluster.Image{}, nil, fmt.Errorf("image %q: %w: its content is not complete: upload the rest of it", ref, cluster.ErrConflict)
	}
	content, err := blobs.Open(image.Digest)
	return image.Image, content, err
}

// OpenBlob opens a content for a node that needs it: for an instance that starts from it, or a
// volume that begins as a copy of it.
func (c *Controller) OpenBlob(ctx context.Context, node, digest string) (io.ReadSeekCloser, error) {
	blobs, err := c.imageStore()
	if err != nil {
		return nil, err
	}
	needed := false
	err = c.view(ctx, func(r store.Reader) error {
		for instance := range state.Instances.By(r, state.ByNode, node) {
			needed = needed || instance.Image != nil && instance.Image.Digest == digest || sharesImage(r, instance.ID, digest)
		}
		for volume := range state.Volumes.By(r, state.ByNode, node) {
			needed = needed || volume.Image != nil && volume.Image.Digest == digest
		}
		return nil
	})
	if err == nil && !needed {
		err = fmt.Errorf("blob %q: %w: nothing on this node needs it", state.Clip(digest), cluster.ErrPermission)
	}
	if err != nil {
		return nil, err
	}
	return blobs.Open(digest)
}

// RenameImage changes the name of an image. If another image of the same owner has that name, it
// gets the name former in the same step. So a new content replaces an old one for new instances,
// while existing ones keep theirs. ErrExists: a name is in use. ErrConflict: a workload would lose
// its image, or not suit the new one.
func (c *Controller) RenameImage(ctx context.Context, scope, ref, name, former string, match ...Tag) (ImageUpload, error) {
	var problems cluster.Problems
	for path, value := range map[string]string{"name": name, "former": cmp.Or(former, name)} {
		problems.AddIf(!cluster.ValidImageName(value), path, "%q must be 1 to 63 lower-case letters, digits, hyphens and dots, with a letter or digit at both ends", value)
	}
	if err := problems.Err(); err != nil {
		return ImageUpload{}, err
	}
	var renamed cluster.Image
	err := c.update(ctx, func(tx store.Tx) (err error) {
		if renamed, err = findOwn(tx, state.Images, scope, ref, match...); err != nil || renamed.Name == name {
			return err
		}
		if err := unnamedImage(tx, renamed); err != nil {
			return err
		}
		next := renamed
		renamed.Name = "" // the holder may get its name
		if err := state.Images.Update(tx, renamed); err != nil {
			return err
		}
		if former != "" {
			if err := renameHolder(tx, next, name, former); err != nil {
				return err
			}
		}
		renamed.Name = name
		return state.Images.Update(tx, renamed)
	})
	return c.progressOf(renamed), err
}

// renameHolder renames the image that holds a name which another one is to get, if there is one.
func renameHolder(tx store.Tx, next cluster.Image, name, former string) error {
	holder, err := state.Claims.Get(tx, state.Images.Claim(next.Tenant, name))
	if err != nil {
		return nil // it is free
	}
	old, err := state.Images.Get(tx, holder.Owner)
	if err != nil {
		return err
	}
	if next.State != cluster.ImageActive || next.Format != old.Format || next.Visibility != old.Visibility {
		return fmt.Errorf("image %q: %w: it is %s, %s and %s; to replace an image that is %s and %s, it must be active and have the same visibility and format",
			next.Name, cluster.ErrConflict, next.State, cmp.Or(string(next.Format), "of no known format"), next.Visibility, old.Format, old.Visibility)
	}
	old.Name = former
	return state.Images.Update(tx, old)
}

// DeleteImage deletes an image that nothing uses (else ErrConflict), and its content if no other
// image has the same.
func (c *Controller) DeleteImage(ctx context.Context, scope, ref string, match ...Tag) error {
	err := c.update(ctx, func(tx store.Tx) error {
		image, err := findOwn(tx, state.Images, scope, ref, match...)
		if err != nil {
			return err
		}
		event := cluster.Event{Severity: cluster.Info, Tenant: image.Tenant, Reason: "ImageDeleted", Message: "Image " + image.Name + " was deleted."}
		return errors.Join(unusedImage(tx, image), state.Images.Remove(tx, image), state.PutEvent(tx, event))
	})
	if err != nil {
		return err
	}
	return c.SweepImages(ctx)
}

// unusedImage refuses an image that an instance, a workload or a new volume starts from, and names
// one of them.
func unusedImage(r store.Reader, image cluster.Image) error {
	for instance := range visible(r, Operator) {
		if instance.Image != nil && instance.Image.ID == image.ID {
			return usedImage(image, "instance", instance.Name)
		}
	}
	for j := range state.Jobs.All(r) {
		if j.Recipe.Image != nil && j.Recipe.Image.ID == image.ID {
			return usedImage(image, "job", j.Name)
		}
	}
	for s := range state.ServicesUsing(r, image.ID) {
		return usedImage(image, "the current or previous revision of service", s.Name)
	}
	if err := unnamedImage(r, image); err != nil {
		return err
	}
	for volume := range toBeMade(r) {
		if volume.Image != nil && volume.Image.ID == image.ID {
			return usedImage(image, "volume", state.VolumeName(volume))
		}
	}
	return nil
}

// unnamedImage refuses an image that a workload names.
func unnamedImage(r store.Reader, image cluster.Image) error {
	for workload := range state.Workloads.All(r) {
		for _, name := range imagesOf(workload.Spec) {
			if meant, found := state.MeantImage(r, workload.Tenant, name); found && meant.ID == image.ID {
				return usedImage(image, "workload", workload.Name)
			}
		}
	}
	return nil
}

func usedImage(image cluster.Image, what, name string) error {
	return fmt.Errorf("image %q: %w: %s %s starts from it; delete that first", image.Name, cluster.ErrConflict, what, name)
}

// imagesOf are the names of images in a workload.
func imagesOf(spec cluster.WorkloadSpec) []string {
	names := []string{spec.Image}
	for _, v := range spec.Volumes {
		names = append(names, v.Image)
	}
	return names
}

// toBeMade yields the volumes that are not created on a node yet.
func toBeMade(r store.Reader) iter.Seq[cluster.Volume] {
	return func(yield func(cluster.Volume) bool) {
		for volume := range state.Volumes.All(r) {
			if !volume.Made && !yield(volume) {
				return
			}
		}
		for batch := range state.Batches.All(r) {
			for _, volume := range batch.Volumes {
				if !yield(volume) {
					return
				}
			}
		}
	}
}

// SweepImages removes contents and uploads that belong to no image. Deleting an image does that
// too. A controller calls it at its start, because one that was killed may have left some.
func (c *Controller) SweepImages(ctx context.Context) error {
	if c.blobs == nil {
		return nil
	}
	return c.blobs.Sweep(ctx, func() (map[string]bool, error) {
		// Another controller that shares the directory may have committed an image just now.
		if err := c.store.Sync(ctx); err != nil {
			return nil, err
		}
		return read(ctx, c, func(r store.Reader) (map[string]bool, error) {
			inUse := map[string]bool{}
			for image := range state.Images.All(r) {
				if image.State == cluster.ImageUploading {
					inUse[image.ID] = true
				} else {
					inUse[image.Digest] = true
				}
			}
			return inUse, nil
		})
	})
}

// trySweep sweeps after a request that has its own result. What stays goes with the next sweep.
func (c *Controller) trySweep(ctx context.Context) {
	if err := c.SweepImages(ctx); err != nil {
		c.logger.Warn("cannot remove the contents of deleted images", "error", err)
	}
}
