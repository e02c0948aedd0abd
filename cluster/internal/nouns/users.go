package nouns

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Users have no tenant column, because their names and roles say it.
var Users = Noun[api.User]{
	Plural:  "users",
	Name:    func(u api.User) string { return u.Name },
	Columns: "name, role, state, second factor, seen, age",
	Details: "name, role, state, login, second factor, invitation expires, seen, created, id",
	Values: map[string]func(api.User) string{
		"role": func(u api.User) string {
			if len(u.Roles) == 1 && u.Roles[0].Tenant == u.Tenant {
				return string(u.Roles[0].Role)
			}
			return Roles(u.Operator, u.Roles)
		},
		"state": func(u api.User) string {
			if u.State != api.UserInvited {
				return u.State
			}
			if left := TimeLeft(u.InvitationExpires); left != "expired" {
				return "invited, " + left + " left"
			}
			return "invitation expired"
		},
		"seen": func(u api.User) string { return Age(u.Seen) },
		"age":  func(u api.User) string { return Age(u.Created) },
	},
	List:   (*client.Client).Users,
	Get:    (*client.Client).User,
	Remove: (*client.Client).DeleteUser,
}

// Roles returns text such as "owner in blue, viewer in green".
func Roles(operator bool, roles []api.Membership) string {
	var parts []string
	if operator {
		parts = append(parts, string(cluster.RoleOperator))
	}
	for _, m := range roles {
		parts = append(parts, fmt.Sprintf("%s in %s", m.Role, m.TenantName))
	}
	return cmp.Or(strings.Join(parts, ", "), string(api.RoleNone))
}

// APIKeys never show the key itself.
var APIKeys = Noun[api.APIKey]{
	Plural:  "api-keys",
	Name:    func(k api.APIKey) string { return k.Name },
	Tenant:  func(k api.APIKey) string { return k.Tenant },
	Columns: "name, role, state, creator, valid for, seen",
	Details: "name, tenant, role, state, reason, creator, expires, seen, created, id",
	Values: map[string]func(api.APIKey) string{
		"role": func(k api.APIKey) string {
			if k.CurrentRole != "" && k.CurrentRole != k.Role {
				return fmt.Sprintf("%s (was %s)", k.CurrentRole, k.Role)
			}
			return string(k.Role)
		},
		"valid for": func(k api.APIKey) string { return TimeLeft(k.Expires) },
		"seen":      func(k api.APIKey) string { return Age(k.Seen) },
	},
	List:   (*client.Client).APIKeys,
	Get:    (*client.Client).APIKey,
	Remove: (*client.Client).DeleteAPIKey,
}
