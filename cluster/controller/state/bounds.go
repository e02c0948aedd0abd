package state

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Bound is the most that one tenant may store of a noun, whatever its quota. All tenants share the
// store and the controller's memory and disk.
type Bound store.Tally

// Bounds of the nouns.
var (
	workloadBound   = Bound{Rows: 1000, Bytes: 16 << 20}
	imageBound      = Bound{Rows: 1000, Bytes: 256 << 30} // bytes of their contents
	sshKeyBound     = Bound{Rows: cluster.MaxTenantSSHKeys, Bytes: 1 << 20}
	volumeBound     = Bound{Rows: 50_000, Bytes: 64 << 20}
	externalIPBound = Bound{Rows: 10_000, Bytes: 16 << 20}
	instanceBound   = Bound{Rows: 100_000, Bytes: 128 << 20}
)

// Held is what a tenant stores of the noun. It reads running totals, not rows.
func (o *Owned[T]) Held(r store.Reader, tenant string) store.Tally {
	held := o.Tally(r, ByTenant, tenant)
	if o.noun.Reserved != nil {
		held = held.Plus(o.noun.Reserved(r, tenant))
	}
	return held
}

// checkGrowth refuses a transaction in which a tenant has grown beyond its bound; before is what it
// held at first. A tenant that is above the bound already may still keep, change and delete what it
// has. The transaction must write the tenant's usage row.
func (o *Owned[T]) checkGrowth(tx store.Tx, tenant string, before store.Tally) error {
	now, bound := o.Held(tx, tenant), o.noun.Bound
	switch {
	case now.Rows > bound.Rows && now.Rows > before.Rows:
		return fmt.Errorf("%w: a tenant keeps at most %d %ss, and this would make %d; delete some that you do not need",
			cluster.ErrOverQuota, bound.Rows, o.noun.Word, now.Rows)
	case now.Bytes > bound.Bytes && now.Bytes > before.Bytes:
		return fmt.Errorf("%w: a tenant's %ss take at most %d MiB, and this would make %d MiB; delete some that you do not need",
			cluster.ErrOverQuota, o.noun.Word, bound.Bytes>>20, mebibytes(now.Bytes))
	}
	return nil
}
