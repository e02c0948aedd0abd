package usecase

import (
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		const ann, bob, key = "aaaaaaaa-0000-4000-8000-000000000001", "aaaaaaaa-0000-4000-8000-000000000002", "aaaaaaaa-0000-4000-8000-000000000003"
		now := time.Now().UTC()
		roles := map[string]cluster.Role{tenant: cluster.RoleOwner}
		return errors.Join(
			state.Users.Add(tx, state.User{
				ID: ann, Tenant: tenant, Name: "ann", Roles: roles, Created: now, Seen: now,
				Password: "not a hash", Invitation: "01", InvitationExpires: now, Origins: []string{"02"},
			}),
			state.Users.Add(tx, state.User{ID: bob, Name: "bob", Operator: true, Created: now, Issuer: "https://id.example", Subject: "7", Newcomer: true}),
			state.APIKeys.Add(tx, state.APIKey{
				ID: key, Tenant: tenant, Name: "ci", Digest: "03", Role: cluster.RoleMember, Created: now, Expires: now, Seen: now,
				Creator: "ann@red", CreatorUser: ann, CreatorCertificate: "1f",
			}),
			state.DeletedKeys.Put(tx, state.DeletedKey{Digest: "06", ID: bob, Tenant: tenant, Name: "old", Deleted: now}),
			state.Sessions.Put(tx, state.Session{ID: key, Digest: "04", User: bob, Issuer: "https://id.example", Created: now, Seen: now}),
			state.UsedIDTokens.Put(tx, state.UsedIDToken{Digest: "05", User: bob, Expires: now}))
	})
}
