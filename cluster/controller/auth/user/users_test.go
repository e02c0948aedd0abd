package user

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestCreateRefusals(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.invited("ann@blue", "")
		f.invited("ann@green", "")
		f.invited("ann", "")
		for name, class := range map[string]error{
			"ann":             cluster.ErrExists,
			"ann@blue":        cluster.ErrExists,
			"bob@green":       cluster.ErrNotFound,
			"bob@" + blue:     cluster.ErrNotFound,
			"bob@":            cluster.ErrNotFound,
			"@blue":           cluster.ErrInvalid,
			"Bob":             cluster.ErrInvalid,
			"bob@example.com": cluster.ErrInvalid,
			green:             cluster.ErrInvalid,
		} {
			if _, err := f.Create(t.Context(), f.ofBlue, blue, name, ""); !errors.Is(err, class) {
				t.Errorf("%s: got %v, want %v", name, err, class)
			}
		}
		f.want(cluster.ErrPermission, errOf(f.Create(t.Context(), f.ofBlue, blue, "bob", operator)))
		f.want(cluster.ErrPermission, errOf(f.Create(t.Context(), f.ofBlue, all, "bob", "")))
		f.want(cluster.ErrInvalid, errOf(f.Create(t.Context(), f.root, all, "bob@blue", operator)))
		f.want(cluster.ErrInvalid, errOf(f.Create(t.Context(), f.root, all, "bob", owner)))
		f.want(cluster.ErrInvalid, errOf(f.Create(t.Context(), f.root, blue, "bob", "king")))
		if n := state.Users.Len(f.latest()); n != 3 {
			t.Errorf("%d users", n)
		}
	})
}

func TestOwnerOnlySetsTheRoleOfAClusterUser(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ctx := t.Context()
		bob := f.active("bob", operator)
		f.want(nil, f.setRole(f.root, green, "bob", owner))
		f.want(cluster.ErrNotFound, errOf(f.User(ctx, f.ofBlue, blue, "bob")))
		f.want(cluster.ErrNotFound, f.setRole(f.ofBlue, blue, "bob", ""))
		f.want(cluster.ErrPermission, f.setRole(f.ofBlue, blue, "bob", operator))

		granted, err := f.SetRole(ctx, f.ofBlue, blue, "bob", viewer)
		f.want(nil, err)
		listed, err := f.Users(ctx, f.ofBlue, blue)
		if text := fmt.Sprint(granted, listed); err != nil || len(listed) != 1 || strings.Contains(text, green) || strings.Contains(text, "green") {
			t.Errorf("blue sees %s, %v", text, err)
		}
		f.want(cluster.ErrPermission, errOf(f.Invite(ctx, f.ofBlue, blue, "bob")))
		f.want(cluster.ErrPermission, f.Delete(ctx, f.ofBlue, blue, bob.User.ID))
		f.want(nil, f.setRole(f.ofBlue, blue, "bob", ""))
		if now := f.caller(bob.Token); !now.Operator || len(now.Roles) != 1 || now.Roles[green] != owner {
			t.Errorf("bob is now %+v", now)
		}
	})
}

func TestUsersOfOtherTenantsDoNotExist(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.invited("ann@green", owner)
		for _, ref := range []string{"ann", "ann@green", ann.ID} {
			for _, err := range []error{
				errOf(f.User(t.Context(), f.ofBlue, blue, ref)),
				errOf(f.Invite(t.Context(), f.ofBlue, blue, ref)),
				f.setRole(f.ofBlue, blue, ref, viewer),
				f.setRole(f.root, blue, ref, viewer),
				f.Delete(t.Context(), f.ofBlue, blue, ref),
			} {
				if fmt.Sprint(err) != state.NoSuch("user", ref).Error() {
					t.Errorf("%s: %v", ref, err)
				}
			}
		}
	})
}

func TestShortNameNeverMeansTheWrongUser(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		own, stranger := f.invited("ann@blue", viewer), f.invited("ann", "")
		if changed, err := f.SetRole(t.Context(), f.ofBlue, blue, "ann", owner); err != nil || changed.ID != own.ID {
			t.Errorf("changed %+v, %v", changed, err)
		}
		f.want(nil, f.setRole(f.ofBlue, blue, stranger.ID, viewer))
		f.want(cluster.ErrConflict, f.Delete(t.Context(), f.ofBlue, blue, "ann"))
	})
}

func TestUsersCannotLockThemselvesOut(t *testing.T) {
	for _, c := range []struct {
		scope, suffix string
		role          cluster.Role
	}{{blue, "@blue", owner}, {all, "", operator}} {
		run(t, func(t *testing.T, f *fixture) {
			ann := f.active("ann"+c.suffix, c.role).Caller
			bob := f.invited("bob"+c.suffix, c.role) // does not count before the first log-in
			f.want(cluster.ErrConflict, f.setRole(ann, c.scope, "ann", ""))
			f.want(cluster.ErrConflict, f.Delete(t.Context(), ann, c.scope, "ann"))
			f.want(cluster.ErrConflict, errOf(f.Invite(t.Context(), ann, c.scope, "ann")))

			// Both were authorized before either change was committed.
			other := f.session(bob.ID).Caller
			f.want(nil, f.setRole(ann, c.scope, "bob", ""))
			f.want(cluster.ErrConflict, f.setRole(other, c.scope, "ann", ""))
			f.want(nil, f.Delete(t.Context(), f.root, c.scope, "ann"))
		})
	}
}

func TestUsersFollowTheirTenant(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.active("ann@blue", owner)
		key := f.key(f.ofBlue, blue, member)
		var bob Login
		for i := range 120 { // more roles than one transaction withdraws
			bob = f.active(fmt.Sprint("bob", i), "")
			f.want(nil, f.setRole(f.root, blue, bob.User.ID, owner))
		}
		navy := cluster.Tenant{ID: blue, Name: "navy"}
		f.write(func(tx store.Tx) error {
			return errors.Join(state.Claims.Delete(tx, state.TenantClaim("blue")), state.ClaimName(tx, state.TenantClaim("navy"), blue, "tenant", "navy"), state.Tenants.Put(tx, navy))
		})
		if found, err := f.User(t.Context(), f.root, all, "ann@navy"); err != nil || f.caller(ann.Token).Name != "ann@navy" {
			t.Errorf("after renaming: %+v, %v", found, err)
		}

		for more := true; more; {
			f.write(func(tx store.Tx) (err error) { more, err = state.DeleteTenant(tx, navy); return err })
		}
		f.addTenant(blue, "navy")
		f.ended(ann.Token)
		f.ended(key.Token)
		f.want(ErrDenied, errOf(f.IdentifyUser(t.Context(), ann.User.ID)))
		if left, err := f.Users(t.Context(), f.root, blue); err != nil || len(left)+len(f.caller(bob.Token).Roles) != 0 {
			t.Errorf("the new tenant has %d users, %v", len(left), err)
		}
	})
}
