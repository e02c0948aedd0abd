// Package secret implements the use cases of secrets, registry logins and the sources of projects.
// All are encrypted in the store, and only the node of an instance gets a secret or login back.
// Start reading at [Vault].
package secret

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Vault creates, rotates, deletes and delivers secrets.
type Vault struct {
	store  store.Store
	sealer sealer
}

// New returns the vault of a store. All controllers of a cluster must have the same key source.
func New(db store.Store, keys KeySource) (*Vault, error) {
	sealer, err := newSealer(keys)
	return &Vault{db, sealer}, cluster.Wrap(err, "make the key of secrets")
}

// A Precondition may refuse to change a secret as it is found.
type Precondition func(cluster.Secret) error

// Create stores a new secret of a tenant. The project may be empty.
func (v *Vault) Create(ctx context.Context, tenant, name, project string, value []byte) (s cluster.Secret, err error) {
	err = v.update(ctx, func(tx store.Tx) error {
		s, err = v.create(tx, tenant, name, project, value)
		return err
	})
	return s, err
}

func (v *Vault) create(tx store.Tx, tenant, name, project string, value []byte) (cluster.Secret, error) {
	var problems cluster.Problems
	problems.AddIf(tenant == state.Operator, "tenant", "secrets belong to a tenant; act as one")
	problems.AddSecretName("name", name)
	if err := validate(project, value, problems); err != nil {
		return cluster.Secret{}, err
	}
	if _, err := state.Secrets.Find(tx, tenant, name); err == nil {
		return cluster.Secret{}, cluster.NameTaken("secret", name, "`ciao update secret "+name+"` changes its value")
	}
	now := time.Now().UTC()
	s := cluster.Secret{ID: uuid.NewString(), Name: name, Tenant: tenant, Project: project, Version: 1, Created: now, Changed: now}
	s.Sealed = v.sealer.seal(s, value)
	return s, errors.Join(state.Secrets.Add(tx, s), event(tx, s, "SecretCreated", "was created"))
}

// Rotate gives a secret a new value, which makes the services that use it restart their instances.
// The value that it already has changes nothing, so that a deployment script can be repeated. A
// project that is not empty takes the secret over.
func (v *Vault) Rotate(ctx context.Context, scope, ref, project string, value []byte, check Precondition) (s cluster.Secret, err error) {
	if err := validate(project, value, nil); err != nil {
		return s, err
	}
	err = v.update(ctx, func(tx store.Tx) error {
		if s, err = find(tx, scope, ref, check); err == nil {
			_, err = v.rotate(tx, &s, project, value)
		}
		return err
	})
	return s, err
}

func (v *Vault) rotate(tx store.Tx, s *cluster.Secret, project string, value []byte) (changed bool, err error) {
	moves := project != "" && project != s.Project
	if moves {
		s.Project = project
	}
	if old, err := v.sealer.open(*s); err == nil && subtle.ConstantTimeCompare(old, value) == 1 {
		if moves {
			return true, state.Secrets.Update(tx, *s)
		}
		return false, nil
	}
	if err := checkPasswords(tx, *s, value); err != nil {
		return false, err
	}
	s.Version++
	s.Sealed, s.Changed = v.sealer.seal(*s, value), time.Now().UTC()
	return true, errors.Join(state.Secrets.Update(tx, *s), event(tx, *s, "SecretRotated", fmt.Sprintf("is now at version %d", s.Version)))
}

// Put creates or rotates a secret in the transaction of a plan. The result tells whether the value
// is the stored one, so it is only for callers who may run an instance that reads the secret.
func (v *Vault) Put(tx store.Tx, tenant, name, project string, value []byte) (created, changed bool, err error) {
	s, err := state.Secrets.FindOwn(tx, tenant, name)
	if errors.Is(err, cluster.ErrNotFound) {
		_, err = v.create(tx, tenant, name, project, value)
		return true, true, err
	}
	if err = cmp.Or(err, validate(project, value, nil)); err != nil {
		return false, false, err
	}
	changed, err = v.rotate(tx, &s, project, value)
	return false, changed, err
}

// Delete deletes a secret. ErrConflict: an instance, a service or a job uses it.
func (v *Vault) Delete(ctx context.Context, scope, ref string, check Precondition) error {
	return v.update(ctx, func(tx store.Tx) error {
		s, err := find(tx, scope, ref, check)
		if err != nil {
			return err
		}
		for kind, name := range users(tx, s) {
			return fmt.Errorf("secret %q: %w: %s %s uses it; delete that first, or remove the secret from its workload or routes", s.Name, cluster.ErrConflict, kind, name)
		}
		// SerializeTenant conflicts with the admission of a new user
		return errors.Join(state.SerializeTenant(tx, s.Tenant), state.Secrets.Remove(tx, s), event(tx, s, "SecretDeleted", "was deleted"))
	})
}

// Deliver returns the values of an instance's secrets, by name. ErrPermission: the instance is not
// to run on that node.
func (v *Vault) Deliver(ctx context.Context, node, instance string) (map[string][]byte, error) {
	r, i, err := v.placed(ctx, node, instance)
	if err != nil {
		return nil, err
	}
	values := map[string][]byte{}
	for _, name := range i.Spec.Secrets {
		s, err := state.Secrets.Find(r, i.Tenant, name)
		if err == nil {
			values[name], err = v.sealer.open(s)
		}
		if err != nil {
			return nil, err
		}
	}
	return values, nil
}

// placed returns the newest state of the store, and an instance that is to run on a node, or is
// moving to it.
func (v *Vault) placed(ctx context.Context, node, instance string) (store.Reader, cluster.Instance, error) {
	// another controller may have placed the instance, or changed a value, a moment ago
	if err := v.store.Sync(ctx); err != nil {
		return nil, cluster.Instance{}, state.Classify(err)
	}
	r := v.store.Latest()
	i, err := state.Instances.Get(r, instance)
	move, _ := state.MoveOf(r, instance)
	if err != nil || i.Node != node && !move.Receives(node) || i.Desired == cluster.WantDeleted {
		return nil, i, fmt.Errorf("secrets of instance %.40q: %w: it is not to run on this node", instance, cluster.ErrPermission)
	}
	return r, i, nil
}

func (v *Vault) update(ctx context.Context, change func(store.Tx) error) error {
	_, err := v.store.Update(ctx, change)
	return state.Classify(err)
}

func find(r store.Reader, scope, ref string, check Precondition) (cluster.Secret, error) {
	s, err := state.Secrets.FindOwn(r, scope, ref)
	if err != nil {
		return s, err
	}
	return s, check(s)
}

// validate returns the given problems and its own. It refuses an empty value, which is what a pipe
// delivers when its first command fails.
func validate(project string, value []byte, problems cluster.Problems) error {
	problems.AddProject(project)
	problems.AddIf(len(value) == 0, "value", "is empty; check the file or command that it comes from")
	problems.AddIf(len(value) > cluster.MaxSecretBytes, "value", "must be at most %d KiB; put larger data on a volume", cluster.MaxSecretBytes>>10)
	return problems.Err()
}

func event(tx store.Tx, s cluster.Secret, reason, what string) error {
	return state.PutEvent(tx, cluster.Event{Severity: cluster.Info, Tenant: s.Tenant, Reason: reason, Message: "Secret " + s.Name + " " + what + "."})
}
