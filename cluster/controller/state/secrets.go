package state

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Secrets hold their values encrypted.
var Secrets = own(Noun[cluster.Secret]{
	Table:   "secrets",
	Word:    "secret",
	Meta:    func(s cluster.Secret) Meta { return Meta{ID: s.ID, Tenant: s.Tenant, Name: s.Name} },
	Bound:   Bound{Rows: 1000, Bytes: 8 << 20},
	Cascade: DeleteWithTenant,
})

// SecretVersions returns the present versions of a tenant's secrets, by name; nil for no names.
// ErrNotFound: one does not exist.
func SecretVersions(r store.Reader, tenant string, names []string) (versions map[string]uint64, err error) {
	for _, name := range names {
		secret, err := Secrets.Find(r, tenant, name)
		if err != nil {
			return nil, fmt.Errorf("%w; create it with `ciao create secret %s --file FILE`", err, name)
		}
		if versions == nil {
			versions = map[string]uint64{}
		}
		versions[name] = secret.Version
	}
	return versions, nil
}
