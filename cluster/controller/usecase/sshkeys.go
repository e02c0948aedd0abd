package usecase

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// CreateSSHKey keeps a public key for a tenant. Errors: ErrInvalid (no public key), ErrExists (the
// name, or the key under another one), ErrOverQuota.
func (c *Controller) CreateSSHKey(ctx context.Context, tenant, name, content string) (cluster.SSHKey, error) {
	key := cluster.SSHKey{ID: uuid.NewString(), Tenant: tenant, Name: name, Created: time.Now().UTC()}
	var problems cluster.Problems
	problems.AddIf(tenant == Operator, "tenant", "SSH keys belong to a tenant; act as one")
	checkName("name", name, &problems)
	if err := problems.Err(); err != nil {
		return key, err
	}
	var err error
	if key.Key, key.Fingerprint, err = cluster.ParseSSHKey(content); err != nil {
		return key, err
	}
	return key, c.update(ctx, func(tx store.Tx) error {
		own := slices.Collect(state.SSHKeys.By(tx, state.ByTenant, tenant))
		if err := fitsBeside(own, key); err != nil {
			return err
		}
		return state.SSHKeys.Add(tx, key)
	})
}

func fitsBeside(own []cluster.SSHKey, key cluster.SSHKey) error {
	for _, other := range own {
		switch {
		case other.Name == key.Name:
			return cluster.About("SSH key", key.Name, fmt.Errorf("SSH key %q: %w: choose another name, or delete that one first", key.Name, cluster.ErrExists))
		case other.Fingerprint == key.Fingerprint:
			return cluster.About("SSH key", other.Name, fmt.Errorf("SSH key %q: %w: the same key is already stored as %s; use that name", key.Name, cluster.ErrExists, other.Name))
		}
	}
	return nil
}

// keysFor are the keys that a request adds to those of the workload, each once: given ones, and
// ones that the tenant keeps.
func keysFor(r store.Reader, tenant string, request InstanceRequest) ([]string, error) {
	keys := slices.Clone(request.SSHKeys)
	for _, ref := range request.SSHKeyNames {
		key, err := state.SSHKeys.Find(r, tenant, ref)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(keys, func(line string) bool { return sameKey(line, key.Key) }) {
			keys = append(keys, key.Key)
		}
	}
	return keys, nil
}

// sameKey compares lines without their comments.
func sameKey(a, b string) bool {
	one, other := strings.Fields(a), strings.Fields(b)
	return len(one) > 1 && len(other) > 1 && one[0] == other[0] && one[1] == other[1]
}
