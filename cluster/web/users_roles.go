package web

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// right is a row of the template "rights".
type right struct {
	Text    string
	Allowed []bool // for each of cluster.Roles
}

// rights says what each role may do. One operation stands for each row, so the marks are those of
// the table that the API enforces.
func rights() []right {
	return mapped([][2]string{
		{"list-instances", "See instances, workloads, volumes and events"},
		{"create-instances", "Create, start, stop and delete them"},
		{"read-logs", "Read logs and environments"},
		{"exec", "Use terminals and consoles"},
		{"start-backup", "Take snapshots and backups, and restore them"},
		{"create-repository", "Manage repositories, and delete backups"},
		{"update-user", "Manage users and API keys"},
		{"list-audit", "Read the audit log"},
		{"create-tenant", "Manage nodes, tenants, quotas and the cluster's backups"},
	}, func(row [2]string) right {
		least, _ := access.Least(row[0])
		return right{row[1], mapped(cluster.Roles(), func(role cluster.Role) bool { return role.Includes(cluster.Role(least)) })}
	})
}

// RoleChoices is the data of the template "role-choices", with one role selected.
func (r *request) RoleChoices(selected string, roles ...string) []roleChoice {
	return mapped(roles, func(role string) roleChoice {
		return roleChoice{role, roleSummaries[cluster.Role(role)], role == r.Value("role", selected)}
	})
}

type roleChoice struct {
	Role, Summary string
	Selected      bool
}

var roleSummaries = map[cluster.Role]string{
	"none":               "Sees nothing until an owner or an operator grants a role in a tenant.",
	cluster.RoleViewer:   "Sees what runs, but no logs or environments. Changes nothing.",
	cluster.RoleMember:   "Creates, changes and deletes resources, reads logs and opens terminals.",
	cluster.RoleOwner:    "Also manages the tenant's users, API keys and repositories, and reads its audit log.",
	cluster.RoleMetrics:  "Reads the cluster's metrics, for Prometheus. Sees and changes nothing else.",
	cluster.RoleOperator: "Manages the whole cluster, and has every right in every tenant.",
}
