package launcher

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// ImageCache brings the content of uploaded images to the node; imagecache.Cache implements it.
type ImageCache interface {
	// Fetch returns the file with a content. If the node lacks it, one download from a controller
	// serves all callers. The file stays as long as inUse returns true for its digest. A controller
	// that does not answer is cluster.ErrUnavailable.
	Fetch(ctx context.Context, content cluster.ImageContent, controller string, inUse func(digest string) bool, progress func(message string)) (path string, err error)
	// Trim removes unused contents while short returns true for the cache's directory.
	Trim(inUse func(digest string) bool, short func(directory string) bool) error
}

// image fetches the image that the instance starts from.
func (j *job) image(ctx context.Context, progress func(step, message string)) (*driver.Image, error) {
	wanted := j.record.Image
	if wanted == nil {
		return nil, nil
	}
	path, err := j.launcher.fetchImage(ctx, wanted, func(message string) { progress("pull", message) })
	return &driver.Image{ImageContent: wanted.Content, Path: path}, err
}

func (l *Launcher) fetchImage(ctx context.Context, wanted *payload.Image, progress func(message string)) (path string, err error) {
	if l.config.Images == nil {
		return "", fmt.Errorf("image %s: %w: this node cannot download images", wanted.Content.Name, cluster.ErrInvalid)
	}
	path, err = l.config.Images.Fetch(ctx, wanted.Content, wanted.Controller, l.usesImage, progress)
	return path, cluster.Wrap(err, "image %s", wanted.Content.Name)
}

// keepImage keeps a content in the cache while a volume is made from it.
func (l *Launcher) keepImage(digest string) (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copied = append(l.copied, digest)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		at := slices.Index(l.copied, digest)
		l.copied = slices.Delete(l.copied, at, at+1)
	}
}

// usesImage reports whether an instance, a volume or a deleted disk on the node needs an image's
// content, or is about to.
func (l *Launcher) usesImage(digest string) bool {
	return l.startsFrom(digest) || l.config.Trash.NeedsImage(digest) // in the order in which a disk moves
}

func (l *Launcher) startsFrom(digest string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.owners {
		if o.image == digest {
			return true
		}
	}
	for _, n := range l.newcomers {
		if digestOf(n.start.Image) == digest {
			return true
		}
	}
	return slices.Contains(l.copied, digest)
}

// needs notes which image and volumes an instance needs on the node.
func (o *owner) needs(r record) {
	o.launcher.mu.Lock()
	defer o.launcher.mu.Unlock()
	o.image, o.volumes, o.name, o.spec = digestOf(r.Image), r.Volumes, r.Name, r.Spec
}

func digestOf(image *payload.Image) string {
	if image == nil {
		return ""
	}
	return image.Content.Digest
}
