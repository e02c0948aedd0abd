package cluster

import "slices"

// Role is a set of permissions. Each role includes the permissions of those before it.
type Role string

// Roles of users and API keys. All but RoleOperator are held in one tenant.
const (
	RoleViewer   Role = "viewer"   // reads, except for what may hold passwords
	RoleMember   Role = "member"   // also changes the tenant's resources, and opens terminals
	RoleOwner    Role = "owner"    // also manages the tenant's users and API keys
	RoleOperator Role = "operator" // manages the cluster, and owns every tenant
)

// RoleMetrics is the role of an API key that can only read the controllers' metrics. Such a key
// belongs to no tenant. Users cannot have this role, so it is not among [Roles].
const RoleMetrics Role = "metrics"

// Roles lists the roles from the least to the most privileged.
func Roles() []Role { return []Role{RoleViewer, RoleMember, RoleOwner, RoleOperator} }

// Includes reports whether r has all permissions of other. An empty or unknown role includes
// nothing, and nothing includes it.
func (r Role) Includes(other Role) bool {
	needed := slices.Index(Roles(), other)
	return needed >= 0 && slices.Index(Roles(), r) >= needed
}

// Credential is the kind of proof that a caller presents.
type Credential string

// Kinds of credentials.
const (
	ByCertificate Credential = "certificate"
	BySession     Credential = "session"
	ByAPIKey      Credential = "api-key"
)
