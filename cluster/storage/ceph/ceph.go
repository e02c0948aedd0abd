// Package ceph keeps disks as RBD images in a Ceph cluster, so a volume is not bound to a node. An
// image counts as a volume only when its metadata says that it is complete, and Fence and Delete
// cut off everybody who still has it open. Start reading at [Driver] and fence.go;
// docs/operate/ceph.md has the setup.
//
// The metadata names the image's internal id. So a node that was believed dead, and continues with
// a replaced image, cannot change the new one with the same name.
package ceph

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/storage"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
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

// Driver implements storage.Driver, storage.Successor and storage.Prober, for disks.
type Driver struct {
	config Config
	key    storage.Key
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
	return &Driver{c, key}, cluster.Wrap(err, "volumes in Ceph")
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

// Find implements storage.Driver.
func (d *Driver) Find(ctx context.Context, id string) (storage.Place, error) {
	image, err := d.look(ctx, id)
	switch {
	case err != nil:
		return storage.Place{}, err
	case !image.whole():
		return storage.Place{}, fmt.Errorf("volume %s: %w: Ceph only has an unfinished image of it", id, cluster.ErrNotFound)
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
	if volume.Content != cluster.ContentDisk {
		return fmt.Errorf("%w: Ceph stores only VM disks, not a %s", cluster.ErrInvalid, volume.Content)
	}
	source, err := d.source(ctx, origin)
	if err != nil {
		return err
	}
	return d.fill(ctx, volume.ID, volume.SizeMiB, source)
}

// fill creates an image with the content of source, and marks it as complete.
func (d *Driver) fill(ctx context.Context, name string, mib int64, source options) error {
	return d.whileRoom(ctx, func(ctx context.Context) error {
		if _, err := d.rbd(ctx, "create", "--size", fmt.Sprintf("%dM", mib), "--image-feature", "layering", d.spec(name)); err != nil {
			return err
		}
		made, err := d.lookAt(ctx, name)
		if err != nil {
			return err
		}
		if source != nil {
			err = d.copy(ctx, source, name)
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
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanLimit)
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

// source describes a volume's initial content to qemu-img; nil is empty. It cuts off everybody who
// still writes to the volume that is copied.
func (d *Driver) source(ctx context.Context, origin storage.Origin) (options, error) {
	switch {
	case origin.Volume != "":
		if _, err := d.Find(ctx, origin.Volume); err != nil {
			return nil, fmt.Errorf("the source volume: %w", err)
		}
		return d.options(origin.Volume), d.expel(ctx, origin.Volume)
	case origin.Image == nil:
		return nil, nil
	case origin.Image.Format != cluster.FormatQcow2 && origin.Image.Format != cluster.FormatRaw:
		return nil, fmt.Errorf("%w: a disk cannot be copied from %s", cluster.ErrInvalid, origin.Image.Format)
	}
	return options{{"driver", string(origin.Image.Format)}, {"file.driver", "file"}, {"file.filename", origin.Image.Path}}, nil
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
		if err := d.expel(ctx, id); err != nil {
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
