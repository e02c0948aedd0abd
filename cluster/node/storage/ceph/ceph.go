// Package ceph keeps disks and file systems as RBD images in a Ceph cluster, so a volume is not
// bound to a node. An image counts as a volume only when its metadata says that it is complete, and
// Fence and Delete cut off everybody who still has it open. Start reading at [Driver], fence.go and
// mount.go; docs/operate/ceph.md has the setup.
//
// The metadata names the image's internal id. So a node that was believed dead, and continues with
// a replaced image, cannot change the new one with the same name.
package ceph

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config says where volumes are kept. Everything but Namespace is required.
type Config struct {
	Pool      string
	Namespace string // of the pool; it must exist
	// path of the Ceph cluster's configuration, readable for everybody, because QEMU is not root
	Configuration string
	User          string // without the leading "client."
	Keyring       string // path of the file with the user's key, readable only for root
}

// Driver implements storage.Driver, storage.Successor and storage.Prober. After
// [Driver.AdoptMounts] it is also a storage.Mounter.
type Driver struct {
	// TimeScale, if above 1, multiplies the timeouts of requests to Ceph. Set it before any call.
	TimeScale float64

	config Config
	key    storage.Key

	root    string     // has a directory for each mapping of the node
	mappers []mapper   // in the order of preference
	locks   wait.Locks // by volume; held while its mount changes

	mu      sync.Mutex
	mounted map[string]*mount // by volume
}

var (
	_ storage.Driver    = (*Driver)(nil)
	_ storage.Successor = (*Driver)(nil)
	_ storage.Prober    = (*Driver)(nil)
)

// Open reads the key. It does not connect to Ceph, because a node must work without it.
func Open(c Config) (*Driver, error) {
	var key storage.Key
	err := c.check()
	if err == nil {
		key, err = readKey(c.Keyring, c.User)
	}
	return &Driver{config: c, key: key}, cluster.Wrap(err, "volumes in Ceph")
}

// name is a word without separators, which is safe as an argument of programs.
var name = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$`)

func (c Config) check() error {
	var problems cluster.Problems
	for field, path := range map[string]string{"configuration": c.Configuration, "keyring": c.Keyring} {
		if !filepath.IsAbs(path) {
			problems.Add(field, "%q must be an absolute path", path)
		}
	}
	for field, value := range map[string]string{"pool": c.Pool, "user": c.User, "namespace": c.Namespace} {
		if !name.MatchString(value) && (field != "namespace" || value != "") {
			problems.Add(field, "%q must be letters, digits, hyphens, dots and underscores", value)
		}
	}
	return problems.Err()
}

// spec is the image's name for Ceph's programs.
func (d *Driver) spec(id string) string { return d.pool() + "/" + id }

func (d *Driver) pool() string {
	if d.config.Namespace != "" {
		return d.config.Pool + "/" + d.config.Namespace
	}
	return d.config.Pool
}

func (d *Driver) place(id string) storage.Place {
	return storage.Place{RBD: storage.RBD{
		Configuration: d.config.Configuration, Pool: d.config.Pool, Namespace: d.config.Namespace, Image: id, User: d.config.User, Key: d.key,
	}}
}

// Find implements storage.Driver. It mounts nothing.
func (d *Driver) Find(ctx context.Context, id string) (storage.Place, error) {
	if _, mounted := d.mountOf(id); mounted {
		return d.mapping(id).place(), nil
	}
	image, err := d.lookWhole(ctx, id)
	switch {
	case err != nil:
		return storage.Place{}, err
	case image.content() == cluster.ContentFiles:
		return d.mapping(id).place(), nil
	}
	return d.place(id), nil
}

// List implements storage.Driver.
func (d *Driver) List(ctx context.Context) (ids []string, err error) {
	names, err := d.names(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the volumes in Ceph: %w", err)
	}
	for _, id := range names {
		if !cluster.ValidID(id) {
			continue
		}
		image, err := d.look(ctx, id)
		switch {
		case errors.Is(err, cluster.ErrNotFound): // it was deleted in the meantime
		case err != nil:
			return nil, err
		case image.whole():
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// names lists all images.
func (d *Driver) names(ctx context.Context) (names []string, err error) {
	err = d.query(ctx, &names, "ls", d.pool())
	if errors.Is(err, cluster.ErrNotFound) {
		err = d.errNoNamespace()
	}
	return names, err
}

// Create implements storage.Driver.
func (d *Driver) Create(ctx context.Context, volume storage.Volume, origin storage.Origin) error {
	if err := d.room(ctx); err != nil {
		return fmt.Errorf("make volume %s: %w", volume.ID, err)
	}
	found, err := d.look(ctx, volume.ID)
	switch {
	case err == nil && found.whole():
		return nil
	case err == nil:
		err = d.remove(ctx, volume.ID)
	case errors.Is(err, cluster.ErrNotFound):
		err = nil
	}
	if err == nil {
		err = d.make(ctx, volume, origin)
	}
	return cluster.Wrap(err, "make volume %s", volume.ID)
}

// cleanLimit bounds the removal of an unfinished image.
const cleanLimit = time.Minute

// make makes a new image, whole or not at all.
func (d *Driver) make(ctx context.Context, volume storage.Volume, origin storage.Origin) error {
	content, err := d.source(ctx, volume.Content, origin)
	if err != nil {
		return err
	}
	return d.fill(ctx, volume.ID, volume, content)
}

// filler writes the initial content of a new, blank image.
type filler func(ctx context.Context, blank image) error

// fill creates an image, writes its content unless that is nil, and marks it as complete.
func (d *Driver) fill(ctx context.Context, name string, volume storage.Volume, content filler) error {
	return d.whileRoom(ctx, func(ctx context.Context) error {
		create := []string{"create", "--size", fmt.Sprintf("%dM", imageMiB(volume.Content, volume.SizeMiB)), "--image-feature", "layering", d.spec(name)}
		if volume.Content == cluster.ContentFiles {
			// Such an image is often large and almost empty, and copying or removing it or a clone
			// takes a request for each object that it could have.
			create = append(create, "--object-size", "32M")
		}
		if _, err := d.rbd(ctx, create...); err != nil {
			return err
		}
		made, err := d.lookAt(ctx, name)
		if err != nil {
			return err
		}
		if volume.Content == cluster.ContentFiles {
			err = d.markFileSystem(ctx, made, volume.SizeMiB)
		}
		if err == nil && content != nil {
			err = content(ctx, made)
		}
		if err == nil {
			_, err = d.rbd(ctx, "image-meta", "set", d.spec(made.name), made.mark(), "yes")
		}
		if err != nil {
			return errors.Join(err, d.clean(ctx, made))
		}
		return nil
	})
}

// clean removes an unfinished image, unless another node has replaced it in the meantime.
func (d *Driver) clean(ctx context.Context, made image) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.scaled(cleanLimit))
	defer cancel()
	found, err := d.lookAt(ctx, made.name)
	switch {
	case errors.Is(err, cluster.ErrNotFound) || err == nil && found.ID != made.ID:
		return nil
	case err != nil:
		return err
	}
	return d.remove(ctx, made.name)
}

// source returns the filler of a volume's initial content. It cuts off everybody who still writes
// to the volume that is copied.
func (d *Driver) source(ctx context.Context, content cluster.VolumeContent, origin storage.Origin) (filler, error) {
	switch {
	case origin.Volume != "":
		source, err := d.lookWhole(ctx, origin.Volume)
		if err == nil {
			err = source.checkContent(content)
		}
		if err != nil {
			return nil, fmt.Errorf("the source volume: %w", err)
		}
		return d.copyOf(source), d.expel(ctx, origin.Volume)
	case origin.Image != nil && origin.Image.Format.VolumeContent() != content:
		return nil, fmt.Errorf("%w: a %s cannot be copied from %s", cluster.ErrInvalid, content, origin.Image.Format)
	case content == cluster.ContentFiles:
		return d.newFileSystem(func(ctx context.Context, files string) error { return local.CreateFiles(ctx, files, origin.Image) }), nil
	case content != cluster.ContentDisk:
		return nil, fmt.Errorf("%w: %q is not a content of volumes", cluster.ErrInvalid, content)
	case origin.Image == nil:
		return nil, nil
	}
	file := options{{"driver", string(origin.Image.Format)}, {"file.driver", "file"}, {"file.filename", origin.Image.Path}}
	return func(ctx context.Context, blank image) error { return d.copy(ctx, file, blank.name) }, nil
}

// copyOf returns a filler that copies another image.
func (d *Driver) copyOf(source image) filler {
	return func(ctx context.Context, blank image) error {
		if source.content() == cluster.ContentFiles {
			return d.copyFileSystem(ctx, source, blank)
		}
		return d.copy(ctx, d.options(source.name), blank.name)
	}
}

// Delete implements storage.Driver. It cuts off everybody who still has the volume open.
func (d *Driver) Delete(ctx context.Context, id string) error {
	found, err := d.look(ctx, id)
	switch {
	case errors.Is(err, cluster.ErrNotFound):
		return nil
	case err == nil && found.whole():
		err = d.forget(ctx, found)
	}
	if err == nil && found.Snapshots > 0 {
		err = d.flattenClones(ctx, id)
	}
	if err == nil {
		err = d.remove(ctx, id)
	}
	return cluster.Wrap(err, "delete volume %s", id)
}

// forget makes an image stop counting as a volume. A full Ceph refuses that write, but must still
// allow deletes.
func (d *Driver) forget(ctx context.Context, found image) error {
	err := d.room(ctx)
	if err == nil {
		_, err = d.rbd(ctx, "image-meta", "remove", d.spec(found.name), found.mark())
	} else if errors.Is(err, cluster.ErrNoCapacity) {
		return nil
	}
	return err
}

const (
	removeTries = 20 // a client that was cut off may still be listed as a watcher for a moment
	removeEvery = 500 * time.Millisecond
)

// remove removes an image and everything in it. Ceph keeps an image that still has clones in its
// trash, and removes it with the last of them.
func (d *Driver) remove(ctx context.Context, id string) error {
	for try := 1; ; try++ {
		// After an interrupted `rbd rm`, the image is still listed but cannot be opened.
		if err := d.expel(ctx, id); err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return err
		}
		_, err := d.rbd(ctx, "rm", "--no-progress", "--rbd-move-parent-to-trash-on-remove=true", d.spec(id))
		switch {
		case err == nil, errors.Is(err, cluster.ErrNotFound):
			return nil
		case !errors.Is(err, errBusy) || try == removeTries:
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(removeEvery):
		}
	}
}
