// Package usertest logs users in for tests, without the cost of hashing a password.
package usertest

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Session stores a new user with a session, and returns the user and the session's token. With a
// tenant id, the user belongs to that tenant and has the role there. Without one, the user belongs
// to the cluster, and role is operator or empty. issuer is the directory's OIDC issuer, if any. No
// password logs the user in.
func Session(t testing.TB, db store.Store, issuer, name string, role cluster.Role, tenant string) (state.User, string) {
	t.Helper()
	now := time.Now().UTC()
	user := state.User{ID: uuid.NewString(), Tenant: tenant, Name: name, Created: now, Seen: now, Password: "none"}
	if user.Operator = role == cluster.RoleOperator; !user.Operator && tenant != "" {
		user = user.WithRole(tenant, role)
	}
	token := "ciao_session_" + rand.Text()
	digest := sha256.Sum256([]byte(token))
	session := state.Session{ID: uuid.NewString(), Digest: hex.EncodeToString(digest[:]), User: user.ID, Issuer: issuer, Created: now, Seen: now}
	_, err := db.Update(t.Context(), func(tx store.Tx) error {
		return errors.Join(state.Users.Add(tx, user), state.Sessions.Create(tx, session))
	})
	if err != nil {
		t.Fatal(err)
	}
	return user, token
}
