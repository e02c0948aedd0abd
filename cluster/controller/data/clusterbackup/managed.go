package clusterbackup

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
)

// childrenOf returns the tenants' repositories that a cluster repository manages.
func childrenOf(r store.Reader, parent string) (children []cluster.Repository) {
	for row := range state.Repositories.All(r) {
		if row.Parent == parent {
			children = append(children, row)
		}
	}
	return children
}

// folderOf is the name of a tenant's repository below the cluster's address.
func folderOf(tenant string) string { return "tenant-" + tenant }

// align gives a managed repository the address, credentials and claim of its parent. Its password
// is derived from the CA key, so a store that has lost the row can still open it.
func (m *Manager) align(child *cluster.Repository, parent cluster.Repository) error {
	opened, err := m.Vault.OpenRepository(parent)
	if err != nil {
		return err
	}
	where, err := repoaddress.Parse(parent.Address, true)
	if err != nil {
		return err
	}
	key, err := m.keyOf(parent.Identity).DeriveKey("ciao tenant repository 1 " + child.Tenant)
	if err != nil {
		return err
	}
	child.Address, opened.Access.Password = where.Join(folderOf(child.Tenant)).String(), hex.EncodeToString(key)
	if had, err := m.Vault.OpenRepository(*child); err != nil || had.Access != opened.Access {
		m.Vault.SealRepository(child, opened.Access)
		child.Retry = time.Time{}
	}
	// A child that another cluster has claimed stays read-only until the next take-over.
	if !child.Claimed.Equal(parent.Claimed) {
		child.Claimed, child.ReadOnly, child.Indexed, child.Retry = parent.Claimed, false, time.Time{}, time.Time{}
	}
	child.ReadOnly = child.ReadOnly || parent.ReadOnly
	return nil
}

func (m *Manager) alignAll(ctx context.Context, db store.Store, id string) error {
	for _, listed := range childrenOf(db.Latest(), id) {
		err := update(ctx, db, func(tx store.Tx) error {
			parent, noParent := state.Repositories.Get(tx, id)
			child, noChild := state.Repositories.Get(tx, listed.ID)
			if noParent != nil || noChild != nil {
				return nil
			}
			return cmp.Or(m.align(&child, parent), state.Repositories.Put(tx, child))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addChild initializes a tenant's managed repository from this machine. Nodes never initialize one,
// so a node that lacks the mount fails instead of writing to its own disk.
func (m *Manager) addChild(ctx context.Context, db store.Store, parent cluster.Repository, tenant string) (cluster.Repository, error) {
	now := time.Now().UTC()
	child := cluster.Repository{
		ID:      uuid.NewString(),
		Name:    "cluster." + parent.Name, // no tenant can take a name with a dot
		Tenant:  tenant,
		Parent:  parent.ID,
		Trusted: true,
		State:   cluster.CopyReady,
		Created: now,
	}
	if err := m.align(&child, parent); err != nil {
		return child, err
	}
	repository, err := m.open(child)
	if err != nil {
		return child, err
	}
	if created, err := repository.Init(ctx); err != nil {
		return child, fmt.Errorf("create its repository: %w", err)
	} else if created {
		child.Indexed = now
	}
	return child, update(ctx, db, func(tx store.Tx) error {
		if now, err := state.Repositories.Get(tx, parent.ID); err != nil || now.State == cluster.CopyDeleting {
			return state.NoSuch("repository", parent.Name)
		}
		return state.Repositories.Add(tx, child)
	})
}

// Reattach points a restored store's repository at the address where its archive was found, which
// may be a copy or another mount point. It also finishes the run that saved the archive.
func (m *Manager) Reattach(ctx context.Context, manifest Manifest, found Source) error {
	where, err := repoaddress.Parse(found.Address, true)
	if err != nil {
		return err
	}
	err = change(ctx, m.Store, manifest.Repository, func(r *cluster.Repository) cluster.Event {
		r.Address = where.String()
		m.Vault.SealRepository(r, found.Access)
		finish(r, manifest.Missed, true, manifest.Taken)
		return cluster.Event{}
	})
	return cmp.Or(err, m.alignAll(ctx, m.Store, manifest.Repository))
}
