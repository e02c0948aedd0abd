package usecase

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/data/deletion"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// CreateSnapshot begins a snapshot of an instance or a volume.
func (c *Controller) CreateSnapshot(ctx context.Context, tenant string, request snapshot.Request) (created cluster.Snapshot, err error) {
	err = c.Transact(ctx, tenant, func(tx store.Tx) (err error) {
		created, err = snapshot.Create(tx, c.site, tenant, request)
		return err
	})
	return created, err
}

// DeleteSnapshot deletes a snapshot, or cancels an unfinished one.
func (c *Controller) DeleteSnapshot(ctx context.Context, scope, ref string, match ...Tag) error {
	_, err := ChangeRow(ctx, c, state.Snapshots, scope, ref, match, snapshot.Delete)
	return err
}

// RollBackInstance replaces an instance's data with that of a snapshot or backup.
func (c *Controller) RollBackInstance(ctx context.Context, scope, ref string, request restore.Request, match ...Tag) (begun cluster.Restore, err error) {
	_, err = ChangeRow(ctx, c, state.Instances, scope, ref, match, func(tx store.Tx, i *cluster.Instance) (err error) {
		begun, err = restore.RollBack(tx, i.Tenant, subject.InstanceTarget(tx, *i), request)
		return err
	})
	return begun, err
}

// RollBackVolume replaces a volume's data with that of a snapshot or backup.
func (c *Controller) RollBackVolume(ctx context.Context, scope, ref string, request restore.Request, match ...Tag) (begun cluster.Restore, err error) {
	_, err = ChangeRow(ctx, c, state.Volumes, scope, ref, match, func(tx store.Tx, v *cluster.Volume) (err error) {
		begun, err = restore.RollBack(tx, v.Tenant, subject.VolumeTarget(*v), request)
		return err
	})
	return begun, err
}

// CreateInstanceFrom creates an instance from a snapshot or backup.
func (c *Controller) CreateInstanceFrom(ctx context.Context, tenant, from, name string) (created cluster.Instance, begun cluster.Restore, err error) {
	err = c.Transact(ctx, tenant, func(tx store.Tx) (err error) {
		created, begun, err = restore.CreateInstance(tx, c.site, tenant, from, name)
		return err
	})
	return created, begun, err
}

// Undelete brings back a deleted instance or volume.
func (c *Controller) Undelete(ctx context.Context, request deletion.Request) (deletion.Result, error) {
	transact := func(ctx context.Context, change func(store.Tx) error) error {
		return c.Transact(ctx, request.Tenant, change)
	}
	return deletion.Undelete(ctx, transact, c.site, request)
}

// PurgeDeletion erases deleted data now.
func (c *Controller) PurgeDeletion(ctx context.Context, scope, ref string, match ...Tag) error {
	_, err := ChangeRow(ctx, c, state.Deletions, scope, ref, match, deletion.Purge)
	return err
}

// StartBackup starts a run of a repository, limited to the instances and volumes if any are named.
func (c *Controller) StartBackup(ctx context.Context, scope, ref string, instances, volumes []string, match ...Tag) (cluster.Repository, error) {
	return c.changeRepository(ctx, scope, ref, match, func(tx store.Tx, r *cluster.Repository) error {
		if r.Tenant == Operator && len(instances)+len(volumes) > 0 {
			return fmt.Errorf("%w: repository %s backs up the whole cluster; omit --instance and --volume", cluster.ErrInvalid, r.Name)
		}
		ids, err := backup.Select(c.store.Latest(), r.Tenant, instances, volumes)
		if err != nil {
			return err
		}
		return backup.Request(tx, r, ids)
	})
}

// DeleteBackup deletes a backup, or cancels an unfinished one.
func (c *Controller) DeleteBackup(ctx context.Context, scope, ref string, how backup.Removal, match ...Tag) (cluster.Backup, error) {
	return ChangeRow(ctx, c, state.Backups, scope, ref, match, func(tx store.Tx, b *cluster.Backup) error { return backup.Delete(tx, b, how) })
}

// UndeleteBackup returns a deleted backup to the list.
func (c *Controller) UndeleteBackup(ctx context.Context, scope, ref string, match ...Tag) (cluster.Backup, error) {
	return ChangeRow(ctx, c, state.DeletedBackups, scope, ref, match, backup.Undelete)
}

// PurgeBackup erases a deleted backup now.
func (c *Controller) PurgeBackup(ctx context.Context, scope, ref string, match ...Tag) error {
	_, err := ChangeRow(ctx, c, state.DeletedBackups, scope, ref, match, backup.Purge)
	return err
}

// VerifyRepository begins a check of all data in a repository.
func (c *Controller) VerifyRepository(ctx context.Context, scope, ref string, match ...Tag) (cluster.Repository, error) {
	return c.changeRepository(ctx, scope, ref, match, backup.Verify)
}

// changeRepository changes a repository that its tenant manages, or the cluster's.
func (c *Controller) changeRepository(ctx context.Context, scope, ref string, match []Tag, change func(store.Tx, *cluster.Repository) error) (cluster.Repository, error) {
	return ChangeRow(ctx, c, state.Repositories, scope, ref, match, func(tx store.Tx, r *cluster.Repository) error {
		if err := backup.CheckOwn(*r); err != nil && r.Tenant != Operator {
			return err
		}
		return change(tx, r)
	})
}
