package clusterbackup

import (
	"encoding/hex"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// A repository keeps using the CA key under which it was created, also after a rotation, because
// restic cannot change the key that encrypts its data.

// identityOf distinguishes a cluster's archives from those of others. It survives a restore.
func identityOf(keys Keys) string {
	key, _ := keys.DeriveKey("ciao cluster identity 1") // the vault has derived its keys from the same ones
	return hex.EncodeToString(key[:min(len(key), 8)])
}

// keyOf returns the CA key with an identity, or else the cluster's first.
func (m *Manager) keyOf(identity string) certs.Key {
	keys := m.Keys.Keys()
	for _, key := range keys[1:] {
		if identityOf(key) == identity {
			return key
		}
	}
	return keys[0]
}

// Exposed reports whether a repository predates the theft of a CA key. The thief then has its
// password, and would find the new key in the next archive.
func (m *Manager) Exposed(r cluster.Repository) bool { return m.keyOf(r.Identity).Compromised }

var errExposed = state.Conflictf("the thief of the former CA can read this repository; create another with a new address and password")

// checkPassword refuses the password of an exposed repository for a new one.
func (m *Manager) checkPassword(password string) error {
	for r := range state.Repositories.OfCluster(m.Store.Latest()) {
		if opened, err := m.Vault.OpenRepository(r); err == nil && m.Exposed(r) && opened.Access.Password == password {
			return state.Conflictf("that is the password of repository %s, which the thief of the former CA has; give --password-file a new file", r.Name)
		}
	}
	return nil
}
