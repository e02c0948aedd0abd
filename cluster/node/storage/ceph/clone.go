package ceph

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// Images that are not volumes are named KIND_OWNER_VOLUME. The owner is the id of a snapshot, a
// backup or a restore.
const (
	cloned   = "copy" // a part of a snapshot or backup
	staged   = "new"  // the next content of a volume
	replaced = "old"  // its previous content
)

// instantPrefix, followed by the owner, names the RBD snapshot of a volume until it is cloned.
const instantPrefix = "ciao-instant-"

func imageName(kind, owner, volume string) string { return kind + "_" + owner + "_" + volume }

func parseName(name string) (kind, owner, volume string, ok bool) {
	words := strings.Split(name, "_")
	if len(words) != 3 || !cluster.ValidID(words[1]) || !cluster.ValidID(words[2]) {
		return "", "", "", false
	}
	return words[0], words[1], words[2], slices.Contains([]string{cloned, staged, replaced}, words[0])
}

func checkIDs(ids ...string) error {
	for _, id := range ids {
		if !cluster.ValidID(id) {
			return fmt.Errorf("%w: %q is not an id", cluster.ErrInvalid, id)
		}
	}
	return nil
}

// IsClone reports whether a name is that of a [Clone].
func IsClone(name string) bool {
	kind, _, _, ok := parseName(name)
	return ok && kind == cloned
}

func (d *Driver) lookClone(ctx context.Context, name string, content cluster.VolumeContent) (image, error) {
	if err := checkClone(name); err != nil {
		return image{}, err
	}
	found, err := d.lookAt(ctx, name)
	return found, cmp.Or(err, found.checkContent(content))
}

func checkClone(name string) error {
	if !IsClone(name) {
		return fmt.Errorf("%w: %q is not a copy of a volume in Ceph", cluster.ErrInvalid, name)
	}
	return nil
}

// Clone is a copy-on-write copy of a volume. It outlives the volume.
type Clone struct {
	Place storage.Place
	Bytes int64 // the size of a disk, or the used space of a file system
}

// Clone clones volumes for an owner, replacing the owner's earlier clones. The clones capture the
// moment at which during calls instant, which returns quickly. After an error no clones remain.
func (d *Driver) Clone(ctx context.Context, owner string, volumes []string, during func(instant func(context.Context) error) error) ([]Clone, error) {
	if err := errors.Join(checkIDs(owner), checkIDs(volumes...)); err != nil {
		return nil, err
	}
	if err := d.room(ctx); err != nil {
		return nil, err
	}
	if err := d.Drop(ctx, owner); err != nil {
		return nil, err
	}
	clones, err := d.clone(ctx, owner, volumes, during)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.scaled(cleanLimit))
	defer cancel()
	// A leftover RBD snapshot is removed with the volume, or before its next clone.
	each(volumes, func(volume string) error {
		_, err := d.rbd(ctx, "snap", "rm", "--no-progress", d.instant(owner, volume))
		return err
	})
	if err != nil {
		return nil, errors.Join(err, d.Drop(ctx, owner))
	}
	return clones, nil
}

func (d *Driver) instant(owner, volume string) string {
	return d.spec(volume) + "@" + instantPrefix + owner
}

func (d *Driver) clone(ctx context.Context, owner string, volumes []string, during func(func(context.Context) error) error) ([]Clone, error) {
	err := each(volumes, func(volume string) error {
		if _, err := d.lookWhole(ctx, volume); err != nil {
			return err
		}
		return cmp.Or(d.dropInstants(ctx, volume), d.Flush(ctx, volume)) // to shorten the pause
	})
	if err != nil {
		return nil, err
	}
	err = during(func(ctx context.Context) error {
		return each(volumes, func(volume string) error {
			if err := d.Flush(ctx, volume); err != nil {
				return err
			}
			// Do not ask clients to quiesce: a dead one would fail the request, and a live one is
			// already paused.
			_, err := d.rbd(ctx, "snap", "create", "--no-progress", "--skip-quiesce", d.instant(owner, volume))
			return cluster.Wrap(err, "snapshot of volume %s", volume)
		})
	})
	if err != nil {
		return nil, err
	}
	var clones []Clone
	for _, volume := range volumes {
		name := imageName(cloned, owner, volume)
		// In format 2, the RBD snapshot needs no protection, and lasts as long as its clone.
		if _, err := d.rbd(ctx, "clone", "--rbd-default-clone-format=2", "--image-feature", "layering", d.instant(owner, volume), d.spec(name)); err != nil {
			return nil, fmt.Errorf("clone volume %s: %w", volume, err)
		}
		made, err := d.lookAt(ctx, name)
		bytes := made.Size
		if err == nil && made.content() == cluster.ContentFiles {
			bytes, err = d.replayJournal(ctx, name)
		}
		if err != nil {
			return nil, err
		}
		clones = append(clones, Clone{d.place(name), bytes})
	}
	return clones, nil
}

// each calls do for all items at once.
func each[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var group sync.WaitGroup
	for i, item := range items {
		group.Go(func() { errs[i] = do(item) })
	}
	group.Wait()
	return errors.Join(errs...)
}

// dropInstants removes the RBD snapshots that an interrupted Clone left, but not an operator's.
func (d *Driver) dropInstants(ctx context.Context, name string) error {
	var snapshots []struct{ Name string }
	if err := d.query(ctx, &snapshots, "snap", "ls", d.spec(name)); err != nil {
		return err
	}
	for _, snapshot := range snapshots {
		if !strings.HasPrefix(snapshot.Name, instantPrefix) {
			continue
		}
		if _, err := d.rbd(ctx, "snap", "rm", "--no-progress", d.spec(name)+"@"+snapshot.Name); err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return err
		}
	}
	return nil
}

// flattenClones makes a volume's clones independent, so that deleting the volume erases everything
// written after them. A full Ceph cluster cannot flatten, and keeps the volume in the RBD trash
// instead.
func (d *Driver) flattenClones(ctx context.Context, volume string) error {
	var children []struct{ Image string }
	if err := errors.Join(d.dropInstants(ctx, volume), d.query(ctx, &children, "children", d.spec(volume))); err != nil {
		return err
	}
	err := d.room(ctx)
	for _, child := range children {
		if err == nil && IsClone(child.Image) {
			err = d.whileRoom(ctx, func(ctx context.Context) error {
				_, err := d.rbd(ctx, "flatten", "--no-progress", d.spec(child.Image))
				return err
			})
		}
	}
	if errors.Is(err, cluster.ErrNoCapacity) {
		return nil
	}
	return err
}

// Export writes a clone's full virtual size in raw format.
func (d *Driver) Export(ctx context.Context, clone string, w io.Writer) error {
	if err := checkClone(clone); err != nil {
		return err
	}
	return d.transfer(ctx, nil, w, "export", d.spec(clone), "-")
}

// Drop removes an owner's clones, and the leftovers of its Stage and Commit. It first finishes a
// Commit that was interrupted while the volume had no image.
func (d *Driver) Drop(ctx context.Context, owner string) error {
	if err := checkIDs(owner); err != nil {
		return err
	}
	names, err := d.names(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		kind, of, volume, ok := parseName(name)
		if !ok || of != owner {
			continue
		}
		if kind != cloned {
			err = d.settle(ctx, owner, volume)
		}
		if err == nil && kind == replaced {
			err = d.dropInstants(ctx, name)
		}
		if err == nil {
			err = d.remove(ctx, name)
		}
		if err != nil && !errors.Is(err, cluster.ErrNotFound) {
			return fmt.Errorf("remove the image %s: %w", name, err)
		}
		err = nil
	}
	return nil
}
