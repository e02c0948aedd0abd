package state

import "time"

// DeletedKey is what remains of a deleted API key, so that the audit log can name it when somebody
// still tries it. It is in a table of its own, where nothing can mistake it for a credential.
type DeletedKey struct {
	Digest  string    `json:"digest"`
	ID      string    `json:"id"`
	Tenant  string    `json:"tenant,omitempty"`
	Name    string    `json:"name"`
	Deleted time.Time `json:"deleted"`
}

// ByKeyOwner is the index of deleted API keys by DeletedKey.Owner.
const ByKeyOwner = "key-owner"

// Owner names the key's tenant, or the cluster.
func (k DeletedKey) Owner() string { return k.Tenant + "/" }

// DeletedKeys has the most recently deleted API keys. Only package user writes it.
var DeletedKeys = table("deleted-api-keys", func(k DeletedKey) string { return k.Digest }, index(ByKeyOwner, DeletedKey.Owner))
