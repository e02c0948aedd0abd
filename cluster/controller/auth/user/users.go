package user

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// MaxClusterUsers bounds the users that belong to no tenant.
const MaxClusterUsers = 10_000

// User is a user as one scope sees it.
type User struct {
	state.User
	LoginName   string
	Memberships []Membership // by tenant name
	// Token is that of a new invitation. Only the call that creates it returns it.
	Token string
}

// Membership is a role in a tenant.
type Membership struct {
	Tenant     string
	TenantName string
	Role       cluster.Role
}

// canLogIn reports whether the user has a password or an OIDC identity.
func canLogIn(user state.User) bool { return user.Password != "" || user.Subject != "" }

// Describe adds names to a row that a watch has delivered.
func (d *Directory) Describe(row state.User) User {
	return describe(d.config.Store.Latest(), state.Operator, row)
}

func describe(r store.Reader, scope string, row state.User) User {
	row, _ = row.SeenBy(scope)
	user := User{User: row, LoginName: state.LoginName(r, row)}
	for id, role := range row.Roles {
		tenant, _ := state.Tenants.Get(r, id) // roles are withdrawn before it is deleted
		user.Memberships = append(user.Memberships, Membership{id, tenant.Name, role})
	}
	sorting.Sort(user.Memberships, func(a, b Membership) int { return cmp.Compare(a.TenantName, b.TenantName) })
	return user
}

// splitName splits NAME@TENANT. An e-mail address is one name: its domain has a dot, and a tenant's
// name never has.
func splitName(login string) (name, tenant string, qualified bool) {
	name, tenant, qualified = strings.Cut(login, "@")
	if !qualified || strings.Contains(tenant, ".") {
		return login, "", false
	}
	return name, tenant, true
}

// tenantNamed returns the id of a tenant. Like named, it protects the answer in a transaction.
func tenantNamed(r store.Reader, name string) (string, bool) {
	claim, err := state.Claims.Get(r, state.TenantClaim(name))
	return claim.Owner, err == nil
}

// named returns the user with a name among those of a tenant, or of the cluster.
func named(r store.Reader, tenant, name string) (state.User, bool) {
	claim, err := state.Claims.Get(r, state.Users.Any.Claim(tenant, name))
	if err != nil {
		return state.User{}, false
	}
	user, err := state.Users.Get(r, claim.Owner)
	return user, err == nil
}

// byLoginName returns the user with exactly this log-in name.
func byLoginName(r store.Reader, login string) (state.User, bool) {
	name, tenantName, qualified := splitName(login)
	if !qualified {
		return named(r, state.Operator, name)
	}
	tenant, ok := tenantNamed(r, tenantName)
	if !ok {
		return state.User{}, false
	}
	return named(r, tenant, name)
}

// resolve returns the user that a scope means by an id or a name: one of its own, or any user of
// the cluster. In a tenant, NAME is short for NAME@TENANT if that user exists.
func resolve(r store.Reader, scope, ref string) (state.User, error) {
	user, err := state.Users.Get(r, ref)
	found := err == nil
	if !found {
		name := strings.ToLower(ref)
		user, found = byLoginName(r, name)
		if own, ok := named(r, scope, name); ok && scope != state.Operator {
			if user.Roles[scope] != "" {
				return own, fmt.Errorf("%w: %q is ambiguous; write %s for the tenant's user, or %s for the cluster's",
					cluster.ErrConflict, ref, state.LoginName(r, own), user.ID)
			}
			user, found = own, true
		}
	}
	if !found || scope != state.Operator && user.Tenant != scope && user.Tenant != state.Operator {
		return state.User{}, state.NoSuch("user", ref)
	}
	return user, nil
}

// find is resolve for the users that the scope lists.
func find(r store.Reader, scope, ref string) (state.User, error) {
	user, err := resolve(r, scope, ref)
	if _, visible := user.SeenBy(scope); err == nil && !visible {
		return state.User{}, state.NoSuch("user", ref)
	}
	return user, err
}

// findOwn is find for a user whose account the scope may reset or delete.
func findOwn(r store.Reader, scope, ref string) (state.User, error) {
	user, err := find(r, scope, ref)
	if err == nil && scope != state.Operator && user.Tenant != scope {
		err = fmt.Errorf("%w: %s is a user of the cluster, whom only an operator can reset or delete (with --admin and no tenant); "+
			"to remove the user from this tenant, run `ciao update user %[2]s --role none`", cluster.ErrPermission, user.Name)
	}
	return user, err
}

// Users lists the users that belong to a scope or have a role in it, in order of their ids.
func (d *Directory) Users(ctx context.Context, caller access.Caller, scope string) ([]User, error) {
	if err := manages(caller, scope); err != nil {
		return nil, err
	}
	return read(ctx, d, func(r store.Reader) (users []User, _ error) {
		for row := range state.Users.List(r, scope) {
			users = append(users, describe(r, scope, row))
		}
		for row := range state.Users.By(r, state.ByRole, scope) {
			if row.Tenant != scope {
				users = append(users, describe(r, scope, row))
			}
		}
		sorting.Sort(users, func(a, b User) int { return cmp.Compare(a.ID, b.ID) })
		return users, nil
	})
}

// User looks a user up by id or name.
func (d *Directory) User(ctx context.Context, caller access.Caller, scope, ref string) (User, error) {
	if err := manages(caller, scope); err != nil {
		return User{}, err
	}
	return read(ctx, d, func(r store.Reader) (User, error) {
		row, err := find(r, scope, ref)
		return describe(r, scope, row), err
	})
}

// Create invites a user of the scope, or of the tenant in a name such as ann@blue. An empty role is
// member in a tenant, and none in the cluster.
func (d *Directory) Create(ctx context.Context, caller access.Caller, scope, login string, role cluster.Role) (created User, err error) {
	if err := cmp.Or(manages(caller, scope), d.usesPasswords()); err != nil {
		return created, err
	}
	name, tenantName, qualified := splitName(login)
	if !qualified && strings.Contains(name, "@") {
		return created, invalid("name", "%q looks like an e-mail address; write NAME or NAME@TENANT", login)
	}
	if err := checkName(name); err != nil {
		return created, err
	}
	err = d.update(ctx, func(tx store.Tx) error {
		row := state.User{ID: uuid.NewString(), Tenant: scope, Name: name, Created: time.Now().UTC()}
		if qualified {
			tenant, ok := tenantNamed(tx, tenantName)
			if !ok || scope != state.Operator && scope != tenant {
				return state.NoSuch("tenant", tenantName)
			}
			row.Tenant = tenant
		}
		if row.Tenant != state.Operator || role != "" {
			if row, err = grant(caller, row.Tenant, row, cmp.Or(role, cluster.RoleMember)); err != nil {
				return err
			}
		}
		token := invite(&row)
		created = describe(tx, scope, row)
		created.Token = token
		return add(tx, row)
	})
	return created, err
}

func add(tx store.Tx, row state.User) error {
	if row.Tenant == state.Operator && count(state.Users.OfCluster(tx), func(state.User) bool { return true }) >= MaxClusterUsers {
		return fmt.Errorf("%w: the cluster has %d users of its own, which is the limit; an operator must delete some", cluster.ErrOverQuota, MaxClusterUsers)
	}
	err := state.Users.Add(tx, row)
	if errors.Is(err, cluster.ErrExists) {
		return cluster.NameTaken("user", state.LoginName(tx, row), "choose another, or send a new invitation with `ciao update user --invite`")
	}
	return err
}

// grant returns the user with a role in a scope. An empty role withdraws the present one.
func grant(caller access.Caller, scope string, user state.User, role cluster.Role) (state.User, error) {
	if role != "" {
		if err := checkGrant(caller, scope, role); err != nil {
			return user, err
		}
		user.Newcomer = false
	}
	switch {
	case role == cluster.RoleOperator && user.Tenant != state.Operator:
		return user, invalid("role", "a tenant's user cannot be an operator; create a user of the cluster, without @TENANT and --tenant")
	case role == cluster.RoleOperator && scope != state.Operator:
		return user, invalid("role", "operator is not a role in a tenant; select no tenant, or choose owner")
	case scope != state.Operator:
		return user.WithRole(scope, role), nil
	case role != "" && role != cluster.RoleOperator:
		return user, invalid("role", "%s is a role in a tenant; name the tenant with --tenant", role)
	}
	user.Operator = role != ""
	return user, nil
}

// SetRole sets a user's role in the scope; an empty role withdraws it. In the operator's scope, it
// sets the role of a tenant's user in that tenant, or whether a user of the cluster is an operator.
// An owner can name any user of the cluster, which is how such a user gets the first role.
// It may use the reserve of a full store, because withdrawing a role must not have to wait.
func (d *Directory) SetRole(ctx context.Context, caller access.Caller, scope, ref string, role cluster.Role) (changed User, err error) {
	if err := manages(caller, scope); err != nil {
		return changed, err
	}
	lookUp := resolve
	if role == "" {
		lookUp = find
	}
	err = d.update(store.MakingRoom(ctx), func(tx store.Tx) error {
		before, err := lookUp(tx, scope, ref)
		if err != nil {
			return err
		}
		tenant := cmp.Or(scope, before.Tenant)
		after, err := grant(caller, tenant, before, role)
		if err != nil {
			return err
		}
		if tenant != state.Operator { // or the role could outlive a tenant that is being deleted
			if err := state.SerializeTenant(tx, tenant); err != nil {
				return err
			}
		}
		changed = describe(tx, scope, after)
		return cmp.Or(keepsManager(tx, caller, tenant, before, after), state.Users.Put(tx, after))
	})
	return changed, err
}

// Delete deletes a user with the sessions. The user's API keys and certificates stop working.
func (d *Directory) Delete(ctx context.Context, caller access.Caller, scope, ref string) error {
	if err := manages(caller, scope); err != nil {
		return err
	}
	return d.update(ctx, func(tx store.Tx) error {
		user, err := findOwn(tx, scope, ref)
		if err != nil {
			return err
		}
		return cmp.Or(keepsManager(tx, caller, user.Tenant, user, state.User{}), endSessions(tx, user.ID, ""), state.Users.Remove(tx, user))
	})
}

// keepsManager refuses a change by which users would lock themselves out: one that leaves a tenant
// without an owner who can log in, or the cluster without such an operator. A caller whose rights
// do not depend on those users is not restricted.
func keepsManager(tx store.Tx, caller access.Caller, scope string, before, after state.User) error {
	role, key := cluster.RoleOwner, scope
	holds := func(u state.User) bool { return u.Roles[scope] == role }
	if scope == state.Operator {
		role, key = cluster.RoleOperator, state.OperatorOrganization
		holds = func(u state.User) bool { return u.Operator }
	}
	if caller.User == "" || caller.RoleIn(scope) != role || !holds(before) || holds(after) {
		return nil
	}
	for other := range state.Users.By(tx, state.ByRole, key) {
		// Has protects the row, so that two owners cannot remove each other at once.
		if other.ID != before.ID && holds(other) && (canLogIn(other) || other.ID == caller.User) && state.Users.Has(tx, other.ID) {
			return nil
		}
	}
	return fmt.Errorf("%w: %s is the last %s who can log in; give another user that role first", cluster.ErrConflict, state.LoginName(tx, before), role)
}
