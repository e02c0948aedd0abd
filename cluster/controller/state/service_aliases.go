package state

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// aliasBytes adds up the aliases of each tenant.
var aliasBytes = store.Index[cluster.Service]{
	Name:  "alias-bytes",
	Keys:  func(s cluster.Service) []string { return []string{s.Tenant} },
	Weigh: func(s cluster.Service, _ int64) store.Tally { return store.Tally{Bytes: int64(s.Spec.AliasBytes())} },
}

// CheckAliases returns ErrTooLarge if a service's new aliases exceed its tenant's bound. Call it
// before the service is stored.
func CheckAliases(r store.Reader, old, s cluster.Service) error {
	more := int64(s.Spec.AliasBytes() - old.Spec.AliasBytes())
	if more > 0 && Services.Tally(r, aliasBytes.Name, s.Tenant).Bytes+more > cluster.MaxTenantAliasBytes {
		return Final(fmt.Errorf("%w: the aliases of the tenant's services would exceed %d KiB; use fewer or shorter ones", cluster.ErrTooLarge, cluster.MaxTenantAliasBytes>>10))
	}
	return nil
}
