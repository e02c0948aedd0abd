package user

import (
	"errors"
	"math/big"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

const (
	blue  = "11111111-1111-4111-8111-111111111111"
	green = "22222222-2222-4222-8222-222222222222"
	all   = state.Operator

	viewer   = cluster.RoleViewer
	member   = cluster.RoleMember
	owner    = cluster.RoleOwner
	operator = cluster.RoleOperator

	secret = "correct horse battery"
)

var home = origin("192.0.2.1", "198.51.100.1")

func origin(peer, client string) Origin {
	return Origin{netip.MustParsePrefix(peer + "/32"), netip.MustParsePrefix(client + "/32")}
}

// fixture is a directory with the tenants blue and green, in fake time.
type fixture struct {
	*Directory
	t             *testing.T
	root, ofBlue  access.Caller // certificates without a user
	revokedSerial int64
}

func run(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		db := looptest.Open(t)
		year := time.Now().AddDate(1, 0, 0)
		f := &fixture{
			t:      t,
			root:   access.Caller{Name: "root", By: cluster.ByCertificate, CredentialID: "1", Expires: year, Operator: true},
			ofBlue: access.Caller{Name: "blue", By: cluster.ByCertificate, CredentialID: "2", Expires: year, Roles: map[string]cluster.Role{blue: owner}},
		}
		f.Directory = New(Config{Store: db, Revoked: func(serial *big.Int) bool { return serial.Int64() == f.revokedSerial }})
		f.useAuthority(1)
		f.addTenant(blue, "blue")
		f.addTenant(green, "green")
		test(t, f)
	})
}

func (f *fixture) write(change func(store.Tx) error) {
	f.t.Helper()
	f.want(nil, f.update(f.t.Context(), change))
}

func (f *fixture) latest() store.Reader { return f.config.Store.Latest() }

func (f *fixture) addTenant(id, name string) {
	f.t.Helper()
	f.write(func(tx store.Tx) error {
		return errors.Join(
			state.ClaimName(tx, state.TenantClaim(name), id, "tenant", name),
			looptest.PutTenant(tx, cluster.Tenant{ID: id, Name: name, Quota: cluster.NoQuota()}))
	})
}

// want checks an error's class; nil is success.
func (f *fixture) want(class, err error) {
	f.t.Helper()
	if !errors.Is(err, class) {
		f.t.Fatalf("got %v, want %v", err, class)
	}
}

func errOf[T any](_ T, err error) error { return err }

func (f *fixture) invited(name string, role cluster.Role) User {
	f.t.Helper()
	user, err := f.Create(f.t.Context(), f.root, all, name, role)
	f.want(nil, err)
	return user
}

// active creates a user with a session, and a password that no test knows.
func (f *fixture) active(name string, role cluster.Role) Login {
	f.t.Helper()
	return f.session(f.invited(name, role).ID)
}

// session logs a user in without the cost of a hash.
func (f *fixture) session(id string) Login {
	f.t.Helper()
	login, err := f.startSession(f.t.Context(), Login{}, "", func(tx store.Tx) (state.User, error) {
		user, err := state.Users.Get(tx, id)
		if user.Password == "" {
			user.Password = "unknown"
		}
		return user, err
	})
	f.want(nil, err)
	return login
}

func (f *fixture) setRole(caller access.Caller, scope, ref string, role cluster.Role) error {
	return errOf(f.SetRole(f.t.Context(), caller, scope, ref, role))
}

func (f *fixture) key(caller access.Caller, scope string, role cluster.Role) Key {
	f.t.Helper()
	key, err := f.CreateKey(f.t.Context(), caller, scope, KeyRequest{Name: "k" + uuid.NewString(), Role: role})
	f.want(nil, err)
	return key
}

func (f *fixture) caller(token string) access.Caller {
	f.t.Helper()
	caller, err := f.IdentifyToken(f.t.Context(), token)
	f.want(nil, err)
	return caller
}

func (f *fixture) ended(token string) {
	f.t.Helper()
	f.want(ErrDenied, errOf(f.IdentifyToken(f.t.Context(), token)))
}
