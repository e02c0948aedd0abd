package usecase

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Volumes lists the volumes of a scope.
func (c *Controller) Volumes(ctx context.Context, scope string, p Page) ([]cluster.Volume, string, error) {
	return ListRows(ctx, c, state.Volumes, scope, p)
}

// Volume looks a volume up by id or name.
func (c *Controller) Volume(ctx context.Context, scope, ref string) (cluster.Volume, error) {
	return FindRow(ctx, c, state.Volumes, scope, ref)
}

// changeVolume changes one volume.
func (c *Controller) changeVolume(ctx context.Context, scope, ref string, match []Tag, change func(store.Tx, *cluster.Volume) error) (volume cluster.Volume, err error) {
	err = c.afterDeletions(ctx, scope, func(tx store.Tx) error {
		if volume, err = findOwn(tx, state.Volumes, scope, ref, match...); err != nil {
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
	Project string          // that it belongs to, if any
	From    string          // name or id of a snapshot or backup
	Part    string          // of From; see subject.PartName

	NoBackup bool
}

// CreateVolume creates a volume. An empty one, and a copy of an image, gets its data on the node of
// its first instance. A copy of a volume is made at once, beside the original.
func (c *Controller) CreateVolume(ctx context.Context, tenant string, request VolumeRequest) (volume cluster.Volume, err error) {
	if err := c.validateVolume(tenant, request); err != nil {
		return cluster.Volume{}, err
	}
	err = c.afterDeletions(ctx, tenant, func(tx store.Tx) error {
		volume, err = c.addVolume(tx, tenant, request)
		return err
	})
	c.noteRefusal(ctx, tenant, err)
	return volume, err
}

func (c *Controller) addVolume(tx store.Tx, tenant string, request VolumeRequest) (cluster.Volume, error) {
	volume, err := newVolume(tx, tenant, request)
	if err != nil {
		return volume, err
	}
	if request.From != "" {
		return restoreVolume(tx, c.site, volume, request)
	}
	if err := c.site.CheckVolume(volume); err != nil {
		return volume, err
	}
	c.site.DecideStorage(&volume)
	if err := state.FitImage(tx, &volume, request.SizeMiB); err != nil {
		return volume, err
	}
	return volume, state.Volumes.Add(tx, volume)
}

// TransferVolume assigns a volume to a project; an empty project releases it. Only a Compose
// project has a directory. A nil folder leaves the volume's folder unchanged.
func (c *Controller) TransferVolume(ctx context.Context, scope, ref, project, directory string,
	folder *cluster.VolumeFolder, match ...Tag,
) (cluster.Volume, error) {
	var problems cluster.Problems
	problems.AddProject(project)
	problems.AddIf(len(directory) > cluster.MaxLabelValue, "directory", "must be at most %d bytes", cluster.MaxLabelValue)
	problems.AddIf(directory != "" && project == "", "directory", "needs a project")
	problems.AddIf(folder != nil && len(folder.Path) > cluster.MaxFolderPath, "folder.path", "must be at most %d bytes", cluster.MaxFolderPath)
	if err := problems.Err(); err != nil {
		return cluster.Volume{}, err
	}
	return c.changeVolume(ctx, scope, ref, match, func(_ store.Tx, v *cluster.Volume) error {
		v.Owner, v.Directory = project, directory
		v.Folder = *cmp.Or(folder, &v.Folder)
		return nil
	})
}

func (c *Controller) validateVolume(tenant string, request VolumeRequest) error {
	var problems cluster.Problems
	problems.AddIf(tenant == Operator, "tenant", "volumes belong to a tenant; act as one")
	if request.Name != "" {
		checkName("name", request.Name, &problems)
	}
	copied := request.Image != "" || request.Volume != ""
	problems.AddIf(request.Part != "" && request.From == "", "part", "needs from, a snapshot or backup")
	switch {
	case copied && request.From != "":
		problems.Add("from", "a volume has one source; remove image and volume")
	case request.Image != "" && request.Volume != "":
		problems.Add("image", "a volume can be copied from an image or from a volume, not both")
	case request.SizeMiB == 0 && !copied && request.From == "":
		problems.Add("size_mib", "is required unless an image or a volume to copy is given")
	case request.SizeMiB < 0 || request.SizeMiB > cluster.MaxVolumeMiB:
		problems.Add("size_mib", "must be from 1 to %d", cluster.MaxVolumeMiB)
	}
	problems.AddProject(request.Project)
	request.Storage.Check("storage", &problems)
	c.checkStorage("storage", request.Storage, &problems)
	return problems.Err()
}

func newVolume(tx store.Tx, tenant string, request VolumeRequest) (volume cluster.Volume, err error) {
	volume = cluster.Volume{
		ID:       uuid.NewString(),
		Name:     request.Name,
		Tenant:   tenant,
		Owner:    request.Project,
		State:    cluster.VolumeAvailable,
		SizeMiB:  request.SizeMiB,
		Storage:  request.Storage,
		NoBackup: request.NoBackup,
		Created:  time.Now().UTC(),
	}
	if volume.Name == "" {
		volume.Name = fmt.Sprintf("volume-%06x", rand.IntN(1<<24))
	}
	switch {
	case request.Image != "":
		return volume, state.BeginAsImage(tx, &volume, tenant, request.Image)
	case request.Volume != "":
		return volume, state.BeginAsVolume(tx, &volume, request.Volume)
	}
	return volume, nil
}

// DeleteVolume deletes a volume that is not attached, and that no service or job names. It stays in
// the list as deleting until its node has confirmed. With purge, the data is erased at once.
func (c *Controller) DeleteVolume(ctx context.Context, scope, ref string, purge bool, match ...Tag) (cluster.Volume, error) {
	return c.changeVolume(ctx, scope, ref, match, func(tx store.Tx, v *cluster.Volume) error {
		if others := len(v.Users()) - 1; others > 0 {
			return fmt.Errorf("%w: instance %s and %d more share it; delete them or detach it first", cluster.ErrConflict, state.InstanceName(tx, v.Instance), others)
		}
		if i, _ := state.PeekInstance(tx, v.Instance); i.State == cluster.Deleting {
			return fmt.Errorf("%w: its instance is still being deleted; run `ciao wait instance %s --for deleted` first", cluster.ErrConflict, i.Name)
		}
		if v.Instance != "" {
			return fmt.Errorf("%w: it is attached to instance %s; detach it first", cluster.ErrConflict, state.InstanceName(tx, v.Instance))
		}
		if err := state.VolumeActivities(tx, *v).Refuse(state.OpDelete); err != nil {
			return err
		}
		// A volume that cannot be used must be deletable, so that a new one can take its name.
		for kind, user := range state.RecipeUsers(tx, v.Tenant, namesVolume(*v)) {
			if v.State == cluster.VolumeAvailable {
				return fmt.Errorf("%w: %s %s uses it; delete that first, or remove the volume from its workload", cluster.ErrConflict, kind, user.Name)
			}
		}
		v.State, v.Reason, v.Purge = cluster.VolumeDeleting, "", v.Purge || purge
		return nil
	})
}

func namesVolume(v cluster.Volume) func(cluster.WorkloadSpec) bool {
	return func(spec cluster.WorkloadSpec) bool { return state.NamesVolume(spec, v) }
}

// checkStorage adds a problem if the cluster does not have the wanted storage.
func (c *Controller) checkStorage(field string, wanted cluster.Storage, problems *cluster.Problems) {
	problems.AddIf(wanted == cluster.StorageCeph && c.site.Disks != cluster.StorageCeph,
		field, "this cluster has no Ceph; omit it, or set storage.ceph in the cluster file of the controller and of the compute nodes")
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
