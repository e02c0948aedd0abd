package secret

import (
	"encoding/json"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// repositoryBinding ties credentials to their row and address, so that they cannot be sent to
// another address.
func repositoryBinding(r cluster.Repository) []byte {
	return fmt.Appendf(nil, "repository/%s/%s/%s", r.Tenant, r.ID, r.Address)
}

// SealRepository encrypts a password and credentials into a row, whose tenant, id and address must
// be set.
func (v *Vault) SealRepository(r *cluster.Repository, access task.Access) {
	value, _ := json.Marshal(access) // it holds only strings
	r.Sealed = v.sealer.encrypt(value, repositoryBinding(*r))
}

// OpenRepository returns a repository's address and decrypted secrets, for a task.
func (v *Vault) OpenRepository(r cluster.Repository) (task.Repository, error) {
	opened := task.Repository{ID: r.ID, Address: r.Address, Trusted: r.Trusted, ReadOnly: r.ReadOnly}
	value, ok := v.sealer.decrypt(r.Sealed, repositoryBinding(r))
	if !ok || json.Unmarshal(value, &opened.Access) != nil {
		return opened, fmt.Errorf("repository %s: %w: its password was encrypted under another CA's key; "+
			"store it again with `ciao update repository %[1]s --password-file FILE --credentials FILE`", r.Name, cluster.ErrConflict)
	}
	return opened, nil
}
