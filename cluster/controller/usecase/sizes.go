package usecase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// VolumeSettings are changes of a volume. A zero field changes nothing.
type VolumeSettings struct {
	SizeMiB int64
	Backup  *bool
}

// ConfigureVolume grows a volume, and includes it in backups or excludes it.
func (c *Controller) ConfigureVolume(ctx context.Context, scope, ref string, settings VolumeSettings, match ...Tag) (cluster.Volume, error) {
	var problems cluster.Problems
	problems.AddIf(settings == VolumeSettings{}, "size_mib", "is required unless backup is given")
	problems.AddIf(settings.SizeMiB < 0 || settings.SizeMiB > cluster.MaxVolumeMiB, "size_mib", "must be from 1 to %d", cluster.MaxVolumeMiB)
	if err := problems.Err(); err != nil {
		return cluster.Volume{}, err
	}
	volume, err := c.changeVolume(ctx, scope, ref, match, func(tx store.Tx, v *cluster.Volume) error {
		if settings.Backup != nil {
			v.NoBackup = !*settings.Backup
		}
		if settings.SizeMiB > v.SizeMiB {
			v.DeclaredMiB = cmp.Or(v.DeclaredMiB, v.SizeMiB)
		}
		return state.GrowVolume(tx, v, cmp.Or(settings.SizeMiB, v.SizeMiB))
	})
	c.noteRefusal(ctx, volume.Tenant, err)
	return volume, err
}

// ResizeInstance changes an instance's requirements; zero amounts are unchanged. A limit below the
// new requirement is raised to match. The instance reserves both sizes until its node answers.
func (c *Controller) ResizeInstance(ctx context.Context, scope, ref string, wanted cluster.Resources, match ...Tag) (cluster.Instance, error) {
	if wanted == (cluster.Resources{}) {
		return cluster.Instance{}, fmt.Errorf("%w: give at least one of vcpus, memory_mib and disk_mib", cluster.ErrInvalid)
	}
	var tenant string
	resized, err := c.changeInstance(ctx, scope, ref, match, func(tx store.Tx, i *cluster.Instance, _ time.Time) error {
		tenant = i.Tenant
		from, next := i.Spec.Requirements.Size(), *i
		to := sizeWith(from, wanted)
		next.Spec.Requirements = i.Spec.Requirements.WithSize(to)
		if err := checkResizable(tx, *i, to); err != nil {
			return err
		}
		if to == from {
			if r := i.Resize; r != nil && !r.Pending() && r.Reason != "" { // clear the refusal of an earlier request
				i.Resize = &cluster.Resize{Running: r.Running, Generation: r.Generation}
				return state.Instances.Put(tx, *i)
			}
			return nil
		}
		if err := cmp.Or(checkSize(tx, next, from), c.checkRoomToGrow(tx, *i, to)); err != nil {
			return err
		}
		pending := *cmp.Or(i.Resize, &cluster.Resize{})
		pending.From, pending.Reason = from, ""
		next.Resize = &pending
		*i = next
		return state.Instances.Update(tx, next)
	})
	c.noteRefusal(ctx, tenant, err)
	return resized, err
}

func sizeWith(size cluster.Size, wanted cluster.Resources) cluster.Size {
	size.CPU, size.MemoryMiB, size.DiskMiB = cmp.Or(wanted.CPU, size.CPU), cmp.Or(wanted.MemoryMiB, size.MemoryMiB), cmp.Or(wanted.DiskMiB, size.DiskMiB)
	if size.Limits.VCPUs != 0 {
		size.Limits.VCPUs = max(size.Limits.VCPUs, size.CPU)
	}
	if size.Limits.MemoryMiB != 0 {
		size.Limits.MemoryMiB = max(size.Limits.MemoryMiB, size.MemoryMiB)
	}
	return size
}

func checkResizable(r store.Reader, i cluster.Instance, to cluster.Size) error {
	switch {
	case i.Service != "":
		service, _ := state.Services.Get(r, i.Service)
		return state.Conflictf("it belongs to service %s; change the requirements in its manifest or Compose file, and apply that", service.Name)
	case i.Job != "":
		return state.Conflictf("it belongs to job %s; change the requirements in its manifest, and apply that", state.JobName(r, i.Job))
	case i.Desired == cluster.WantDeleted || i.Retired:
		return state.Conflictf("it is being deleted")
	case to == i.Spec.Requirements.Size():
	case i.Replacement != "" || i.Replaces != "":
		return state.Conflictf("it is moving to another node or storage; wait until that has finished")
	default:
		return state.InstanceActivities(r, i).Refuse(state.OpResize)
	}
	return nil
}

// checkSize validates an instance's new requirements, regardless of its node.
func checkSize(r store.Reader, i cluster.Instance, from cluster.Size) error {
	to := i.Spec.Requirements.Resources()
	present := max(from.DiskMiB, subject.RootDiskMiB(i)) // a disk is at least as large as its image
	switch {
	case i.Spec.BootsFromVolume() && to.DiskMiB != from.DiskMiB:
		return fmt.Errorf("%w: it boots from a volume; grow that with `ciao update volume`", cluster.ErrInvalid)
	case i.Kind == cluster.KindVM && to.DiskMiB != from.DiskMiB && to.DiskMiB < present:
		return fmt.Errorf("%w: its disk has %d MiB, and disks cannot shrink", cluster.ErrInvalid, present)
	}
	if err := i.Spec.ValidateSize(); err != nil {
		return err
	}
	tenant, err := state.Tenants.Get(r, i.Tenant)
	if err != nil {
		return err
	}
	return quota.CheckResize(tenant.Quota, from.Resources, to)
}

func (c *Controller) checkRoomToGrow(r store.Reader, i cluster.Instance, to cluster.Size) error {
	node, err := state.Nodes.Get(r, i.Node)
	switch {
	case i.Node == "" || errors.Is(err, store.ErrNotFound):
		return nil
	case err != nil:
		return err
	case node.State == cluster.NodeMissing:
		return state.Conflictf("its node is missing; it can be resized when the node is back")
	case !state.NodeHas(r, i.Node, cluster.FeatureResize):
		return state.Conflictf("its node runs a version of ciao that cannot resize instances; an operator must upgrade it first")
	}
	return to.CheckGrowth(i.Resources(), state.RoomBeside(c.store.Latest(), c.overcommit, node, i.ID))
}
