package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Volumes lists the volumes of a scope.
func (c *Controller) Volumes(ctx context.Context, scope string, p Page) ([]cluster.Volume, string, error) {
	return listed(ctx, c, p, func(v cluster.Volume) string { return v.ID }, func(r store.Reader) []cluster.Volume { return slices.Collect(scoped(r, state.Volumes, scope)) })
}

// Volume looks a volume up by id or name.
func (c *Controller) Volume(ctx context.Context, scope, ref string) (cluster.Volume, error) {
	return read(ctx, c, func(r store.Reader) (cluster.Volume, error) { return findVolume(r, scope, ref) })
}

func findVolume(r store.Reader, scope, ref string, match ...Tag) (cluster.Volume, error) {
	return owned(r, state.Volumes, "volume", scope, ref, match, func(v cluster.Volume) (id, tenant string) { return v.ID, v.Tenant })
}

// changeVolume changes one volume.
func (c *Controller) changeVolume(ctx context.Context, scope, ref string, match []Tag, change func(store.Tx, *cluster.Volume) error) (volume cluster.Volume, err error) {
	err = c.afterDeletions(ctx, scope, func(tx store.Tx) error {
		if volume, err = findVolume(tx, scope, ref, match...); err != nil {
			return err
		}
		if err := change(tx, &volume); err != nil {
			return fmt.Errorf("volume %q: %w", ref, err)
		}
		return state.Volumes.Put(tx, volume)
	})
	return volume, err
}

// VolumeRequest is a volume to be created: empty, or a copy of an image or of a volume.
type VolumeRequest struct {
	Name    string          // empty is made up
	SizeMiB int64           // 0 is the size of what it is a copy of
	Image   string          // name or id
	Volume  string          // name or id
	Storage cluster.Storage // empty leaves it to the cluster
}

// CreateVolume creates a volume. An empty one, and a copy of an image, gets its data on the node of
// its first instance. A copy of a volume is made at once, beside the original.
func (c *Controller) CreateVolume(ctx context.Context, tenant string, request VolumeRequest) (volume cluster.Volume, err error) {
	if err := c.validateVolume(tenant, request); err != nil {
		return cluster.Volume{}, err
	}
	err = c.afterDeletions(ctx, tenant, func(tx store.Tx) error {
		if volume, err = newVolume(tx, tenant, request); err != nil {
			return err
		}
		c.decideStorage(&volume)
		return errors.Join(reserveVolumes(tx, tenant, []cluster.Volume{volume}, 1), state.Volumes.Create(tx, volume))
	})
	c.noteRefusal(ctx, tenant, err)
	return volume, err
}

func (c *Controller) validateVolume(tenant string, request VolumeRequest) error {
	var problems cluster.Problems
	problems.AddIf(tenant == Operator, "tenant", "volumes belong to a tenant; act as one")
	if request.Name != "" {
		checkName("name", request.Name, &problems)
	}
	copied := request.Image != "" || request.Volume != ""
	switch {
	case request.Image != "" && request.Volume != "":
		problems.Add("image", "a volume begins as a copy of an image or of a volume, not of both")
	case request.SizeMiB == 0 && !copied:
		problems.Add("size_mib", "is missing; or name an image or a volume to begin with")
	case request.SizeMiB < 0 || request.SizeMiB > cluster.MaxVolumeMiB:
		problems.Add("size_mib", "must be from 1 to %d", cluster.MaxVolumeMiB)
	}
	request.Storage.Check("storage", &problems)
	c.checkStorage("storage", request.Storage, &problems)
	return problems.Err()
}

func newVolume(tx store.Tx, tenant string, request VolumeRequest) (volume cluster.Volume, err error) {
	volume = cluster.Volume{
		ID: uuid.NewString(), Name: request.Name, Tenant: tenant, State: cluster.VolumeAvailable, SizeMiB: request.SizeMiB, Storage: request.Storage, Created: time.Now().UTC(),
	}
	if volume.Name == "" {
		volume.Name = fmt.Sprintf("volume-%06x", rand.IntN(1<<24))
	}
	for range state.Volumes.By(tx, state.ByName, tenant+"/"+volume.Name) {
		return volume, cluster.NameTaken("volume", volume.Name, "choose another")
	}
	switch {
	case request.Image != "":
		return volume, beginAsImage(tx, &volume, tenant, request.Image)
	case request.Volume != "":
		return volume, beginAsVolume(tx, &volume, request.Volume)
	}
	return volume, nil
}

// beginAsImage makes a volume a copy of an image that the scope may see.
func beginAsImage(r store.Reader, volume *cluster.Volume, scope, ref string) error {
	image, err := findImage(r, scope, ref)
	switch {
	case err != nil:
		return err
	case image.State != cluster.ImageActive:
		return fmt.Errorf("image %q: %w: its content is not complete; upload the rest of it", ref, cluster.ErrConflict)
	case image.Format.VolumeContent() == "":
		return fmt.Errorf("image %q: %w: a volume cannot begin as a copy of %s; use qcow2, raw or tar", ref, cluster.ErrInvalid, image.Format)
	}
	content := image.Content()
	volume.Image, volume.Content = &content, image.Format.VolumeContent()
	if !volume.Storage.Keeps(volume.Content) {
		return fmt.Errorf("image %q: %w: as a volume it is a %s, and %s keeps disks of VMs", ref, cluster.ErrInvalid, volume.Content, volume.Storage)
	}
	return enlarge(volume, mebibytes(max(image.DiskBytes, image.Bytes)), "image "+image.Name)
}

// beginAsVolume makes a volume a copy of another one. If that has no data yet, the copy begins in
// the same way.
func beginAsVolume(tx store.Tx, volume *cluster.Volume, ref string) error {
	source, err := findVolume(tx, volume.Tenant, ref)
	if err != nil {
		return err
	}
	if source.State != cluster.VolumeAvailable {
		return fmt.Errorf("volume %q: %w: it is %s; what is copied must be available, so that nobody writes to it meanwhile", ref, cluster.ErrConflict, source.State)
	}
	volume.Content, volume.Image = source.Content, source.Image
	wanted, kept := volume.Storage, source.Storage
	if source.Made {
		kept = cmp.Or(kept, cluster.StorageLocal)
	}
	volume.Storage = cmp.Or(wanted, kept)
	if source.Made {
		if volume.Storage != kept {
			return fmt.Errorf("volume %q: %w: it is kept in storage %s, and so is a copy of it", ref, cluster.ErrInvalid, kept)
		}
		volume.Source, volume.Image, volume.Node, volume.State = source.ID, nil, source.Node, cluster.VolumeCreating
	}
	return enlarge(volume, source.SizeMiB, "volume "+ref)
}

// enlarge gives a volume at least the size of what it is a copy of.
func enlarge(volume *cluster.Volume, least int64, of string) error {
	if volume.SizeMiB == 0 {
		volume.SizeMiB = least
	}
	if volume.SizeMiB < least {
		return fmt.Errorf("%w: %s has %d MiB; a volume that begins as a copy of it needs at least as much", cluster.ErrInvalid, of, least)
	}
	return nil
}

func mebibytes(bytes int64) int64 { return max(1, (bytes+1<<20-1)>>20) }

// reserveVolumes counts n times the volumes against the tenant's quota.
func reserveVolumes(tx store.Tx, tenantID string, all []cluster.Volume, n int) error {
	if len(all) == 0 {
		return nil
	}
	return charge(tx, tenantID, state.VolumesUsage(all, n))
}

// DeleteVolume deletes a volume that is not attached. It stays in the list as deleting until its
// node has confirmed.
func (c *Controller) DeleteVolume(ctx context.Context, scope, ref string, match ...Tag) (cluster.Volume, error) {
	return c.changeVolume(ctx, scope, ref, match, func(tx store.Tx, v *cluster.Volume) error {
		switch {
		case v.State == cluster.VolumeAttached || v.State.Changing():
			return fmt.Errorf("%w: instance %s has it; detach it first", cluster.ErrConflict, state.InstanceName(tx, v.Instance))
		case copying(tx, v.ID):
			return fmt.Errorf("%w: another volume is being made as a copy of it; wait until that is done", cluster.ErrConflict)
		}
		v.State, v.Reason = cluster.VolumeDeleting, ""
		return nil
	})
}

// copying reports whether a copy of a volume is being made.
func copying(r store.Reader, id string) bool {
	for v := range state.Volumes.By(r, state.ByState, string(cluster.VolumeCreating)) {
		if v.Source == id {
			return true
		}
	}
	return false
}

// decideStorage chooses where a new disk is kept. Directories are always on nodes.
func (c *Controller) decideStorage(v *cluster.Volume) {
	if v.Storage == "" && v.Content == cluster.ContentDisk && v.Node == "" && !v.Made && c.disks == cluster.StorageCeph {
		v.Storage = c.disks
	}
}

// checkStorage adds a problem if the cluster does not have the wanted storage.
func (c *Controller) checkStorage(field string, wanted cluster.Storage, problems *cluster.Problems) {
	problems.AddIf(wanted == cluster.StorageCeph && c.disks != cluster.StorageCeph,
		field, "this cluster has no Ceph; leave it out, or set storage.ceph in the cluster file of the controller and of the compute nodes")
}

// sharesImage reports whether a shared volume of an instance begins as a copy of a content.
func sharesImage(r store.Reader, instance, digest string) bool {
	for v := range state.Volumes.By(r, state.ByInstance, instance) {
		if v.Shared() && v.Image != nil && v.Image.Digest == digest {
			return true
		}
	}
	return false
}
