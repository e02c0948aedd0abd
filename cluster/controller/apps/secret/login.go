package secret

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// loginBinding ties credentials to their row and registry, so that they cannot be sent to another.
func loginBinding(l cluster.RegistryLogin) []byte {
	return fmt.Appendf(nil, "login/%s/%s/%d/%s", l.Tenant, l.ID, l.Version, l.Registry)
}

// PutLogin stores or replaces a tenant's login at a registry. The same credentials change nothing.
func (v *Vault) PutLogin(ctx context.Context, tenant, host string, credentials cluster.Credentials) (l cluster.RegistryLogin, err error) {
	if tenant == state.Operator {
		return l, fmt.Errorf("%w: logins belong to a tenant; select one with --tenant", cluster.ErrInvalid)
	}
	registry, err := cluster.ParseRegistry(host)
	if err == nil {
		err = credentials.Validate()
	}
	if err != nil {
		return l, err
	}
	value, _ := json.Marshal(credentials) // it holds only strings
	err = v.update(ctx, func(tx store.Tx) error {
		now, write, reason, what := time.Now().UTC(), state.Logins.Update, "LoginReplaced", "replaced"
		if l, err = state.Logins.Find(tx, tenant, registry); err != nil {
			l = cluster.RegistryLogin{ID: uuid.NewString(), Registry: registry, Tenant: tenant, Created: now}
			write, reason, what = state.Logins.Add, "LoginCreated", "created"
		}
		if old, ok := v.sealer.decrypt(l.Sealed, loginBinding(l)); ok && subtle.ConstantTimeCompare(old, value) == 1 {
			return nil
		}
		l.Version++
		l.User, l.Changed, l.Sealed = credentials.User, now, v.sealer.encrypt(value, loginBinding(l))
		return errors.Join(write(tx, l), state.PutEvent(tx, cluster.Event{
			Severity: cluster.Info,
			Tenant:   tenant,
			Reason:   reason,
			Message:  "The login for " + registry + " was " + what + ".",
		}))
	})
	return l, err
}

// DeliverLogin returns the credentials with which a node pulls an instance's image; nil if the
// tenant has none. ErrPermission: the instance is not to run on that node, or its image is not from
// that registry.
func (v *Vault) DeliverLogin(ctx context.Context, node, instance, registry string) (credentials *cluster.Credentials, err error) {
	r, i, err := v.placed(ctx, node, instance)
	if err != nil {
		return nil, err
	}
	if pull := i.Member.Pull; pull.Open() && pull.Image != "" && cluster.RegistryOf(pull.Image) == registry { // its node pulls for its successor
		i.Spec, i.Image = cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: pull.Image}, nil
	}
	if i.Registry() != registry {
		return nil, fmt.Errorf("instance %s: %w: its image is not pulled from %.100q", i.Name, cluster.ErrPermission, registry)
	}
	l, found := state.LoginOf(r, i)
	if !found {
		return nil, nil
	}
	value, ok := v.sealer.decrypt(l.Sealed, loginBinding(l))
	if !ok || json.Unmarshal(value, &credentials) != nil {
		return nil, fmt.Errorf("login %s: %w: it was encrypted under another CA's key; store it again with %s",
			registry, cluster.ErrConflict, cluster.LoginCommand(registry))
	}
	return credentials, nil
}
