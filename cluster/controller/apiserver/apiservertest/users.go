package apiservertest

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user/usertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// Session creates a user with a role in a tenant, and returns the token of a session. Without a
// tenant, the user belongs to the cluster, and role is operator or empty. It hashes no password.
func (a *API) Session(name string, role cluster.Role, tenant string) string {
	a.t.Helper()
	_, token := usertest.Session(a.t, a.db, a.issuer, name, role, tenant)
	return token
}

// AddUserWithFactor creates a member of a tenant who has a second factor. No code matches its key.
func (a *API) AddUserWithFactor(name, tenant string) {
	a.t.Helper()
	user, _ := usertest.Session(a.t, a.db, a.issuer, name, cluster.RoleMember, tenant)
	user.Factor = &state.SecondFactor{}
	a.Change(func(tx store.Tx) error { return state.Users.Put(tx, user) })
}

// Anonymous returns a client without a credential.
func (a *API) Anonymous() *client.Client {
	a.t.Helper()
	c, err := client.New(client.Config{Controller: a.Address, CA: a.CA(), Anonymous: true})
	require.NoError(a.t, err)
	a.t.Cleanup(c.Close)
	return c
}

// As returns a client with the [API.Session] of a new user, whose name is user-1, user-2 and so on.
func (a *API) As(role cluster.Role, tenant string) *client.Client {
	a.t.Helper()
	return a.Anonymous().WithToken(a.Session(fmt.Sprint("user-", a.made.Add(1)), role, tenant))
}
