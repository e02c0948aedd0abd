package state

import (
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// removalsPerTransaction leaves room for the claim of each name.
const removalsPerTransaction = 50

// DeleteTenant deletes as much of a tenant as one transaction allows, and reports whether there is
// more. ErrConflict: it has rows of a noun that blocks its deletion, and nothing is deleted.
func DeleteTenant(tx store.Tx, tenant cluster.Tenant) (more bool, err error) {
	// whoever adds a row meanwhile writes the usage row too
	if err := SerializeTenant(tx, tenant.ID); err != nil {
		return false, err
	}
	for _, noun := range nouns {
		if err := noun.blocks(tx, tenant); err != nil {
			return false, err
		}
	}
	room := removalsPerTransaction
	for _, noun := range nouns {
		removed, err := noun.removeSome(tx, tenant.ID, room)
		if err != nil {
			return false, err
		}
		if room -= removed; room == 0 {
			return true, nil
		}
	}
	deleted, err := DeleteEarlierSources(tx, ByTenant, tenant.ID, room)
	if room -= deleted; err != nil || room == 0 {
		return err == nil, err
	}
	if withdrawn, err := withdrawRoles(tx, tenant.ID, room); err != nil || withdrawn == room {
		return err == nil, err
	}
	return false, errors.Join(
		Usages.Delete(tx, tenant.ID),
		Claims.Delete(tx, TenantClaim(tenant.Name)),
		Tenants.Delete(tx, tenant.ID))
}

func (o *AnyOwned) blocks(r store.Reader, tenant cluster.Tenant) error {
	stored := o.Stored(r, tenant.ID).Rows
	if o.cascade != BlockTenant || stored == 0 {
		return nil
	}
	return fmt.Errorf("tenant %s: %w: it has %d %s; delete them first and wait until they are gone",
		tenant.Name, cluster.ErrConflict, stored, cluster.Plural(o.word))
}

func (o *AnyOwned) removeSome(tx store.Tx, tenant string, most int) (removed int, err error) {
	if o.cascade != DeleteWithTenant {
		return 0, nil
	}
	for row := range o.rows.By(tx, ByTenant, tenant) {
		if o.disown != nil {
			err = o.rows.Put(tx, o.disown(row))
		} else {
			err = o.remove(tx, row)
		}
		if err != nil {
			return 0, err
		}
		if removed++; removed == most {
			break
		}
	}
	return removed, nil
}

// ClaimName takes a name for the row with the id owner. ErrExists: another row has it.
func ClaimName(tx store.Tx, key, owner, what, name string) error {
	err := Claims.Create(tx, Claim{Key: key, Owner: owner})
	if errors.Is(err, store.ErrExists) {
		return cluster.NameTaken(what, name, "choose another")
	}
	return err
}
