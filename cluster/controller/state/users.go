package state

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Indexes of users, sessions and ID tokens.
const (
	ByRole       = "role"       // of users: the tenants that they have a role in, and OperatorOrganization
	ByInvitation = "invitation" // of users: the digest
	BySubject    = "subject"    // of users: see SubjectKey
	ByUser       = "user"
	ByDigest     = "digest" // of API keys
)

// User is a person who belongs to a tenant, or to the cluster if Tenant is empty. A tenant's user
// is never an operator, and has no role in another tenant.
type User struct {
	ID       string                  `json:"id"`
	Tenant   string                  `json:"tenant,omitempty"`
	Name     string                  `json:"name"` // without @TENANT, so that it follows a renamed tenant
	Operator bool                    `json:"operator,omitempty"`
	Roles    map[string]cluster.Role `json:"roles,omitempty"` // by tenant id
	Created  time.Time               `json:"created"`
	Seen     time.Time               `json:"seen,omitzero"`

	Password          string    `json:"password,omitempty"`   // an Argon2id hash in the PHC string format
	Invitation        string    `json:"invitation,omitempty"` // the token's digest
	InvitationExpires time.Time `json:"invitation_expires,omitzero"`
	// Origins are digests of the addresses of the latest password log-ins, newest last.
	Origins []string `json:"origins,omitempty"`
	// Factor is the second factor, or nil. Readers share it, so replace it to change it.
	Factor *SecondFactor `json:"factor,omitempty"`
	// FactorHidden means that SeenBy has removed Factor, if there was one.
	FactorHidden bool `json:"-"`

	// Issuer and Subject identify a user who logs in with OIDC.
	Issuer  string `json:"issuer,omitempty"`
	Subject string `json:"subject,omitempty"`
	// Newcomer marks such a user until somebody grants the first role.
	Newcomer bool `json:"newcomer,omitempty"`
}

// SecondFactor is a TOTP key with its recovery codes.
type SecondFactor struct {
	Sealed   []byte   `json:"sealed"`             // the encrypted key
	Step     uint64   `json:"step"`               // the time step of the last accepted code
	Recovery []string `json:"recovery,omitempty"` // digests of the unused codes
	// Failures counts the wrong codes since the last right one. No code is checked before Blocked.
	Failures int       `json:"failures,omitempty"`
	Blocked  time.Time `json:"blocked,omitzero"`
}

// FactorBinding is the name under which the key of the user's second factor is encrypted.
func (u User) FactorBinding() string { return "totp/" + u.ID }

// WithRole returns the user with another role in a tenant; "" is none.
func (u User) WithRole(tenant string, role cluster.Role) User {
	roles := map[string]cluster.Role{} // readers share the stored map
	maps.Copy(roles, u.Roles)
	if roles[tenant] = role; role == "" {
		delete(roles, tenant)
	}
	u.Roles = roles
	return u
}

// SeenBy returns the user without what a scope may not see, and whether the scope may see the user
// at all. Any owner can grant a role to a user of the cluster, so that must not reveal the factor.
func (u User) SeenBy(scope string) (User, bool) {
	if scope == Operator {
		return u, u.ID != ""
	}
	if u.Tenant != scope {
		u.Factor, u.FactorHidden = nil, true
	}
	role := u.Roles[scope]
	u.Roles = nil
	return u.WithRole(scope, role), u.Tenant == scope || role != ""
}

// SubjectKey is the value of the index BySubject. An issuer is a URL, so it has no space.
func SubjectKey(issuer, subject string) string { return issuer + " " + subject }

// Session is a log-in. It is deleted some time after its user.
type Session struct {
	ID      string    `json:"id"`
	Digest  string    `json:"digest"` // of the token
	User    string    `json:"user"`
	Issuer  string    `json:"issuer,omitempty"` // empty for a log-in with a password
	Created time.Time `json:"created"`
	Seen    time.Time `json:"seen"`
}

// APIKey is a bearer token with a role in its tenant, or an operator's if Tenant is empty.
type APIKey struct {
	ID      string       `json:"id"`
	Tenant  string       `json:"tenant,omitempty"`
	Name    string       `json:"name"`
	Digest  string       `json:"digest"`
	Role    cluster.Role `json:"role"`
	Created time.Time    `json:"created"`
	Expires time.Time    `json:"expires"`
	Seen    time.Time    `json:"seen,omitzero"`

	// The creator is a user, a certificate or both. The key depends on each that is set.
	Creator            string `json:"creator"` // the name at that time
	CreatorUser        string `json:"creator_user,omitempty"`
	CreatorCertificate string `json:"creator_certificate,omitempty"` // the serial number
}

// UsedIDToken prevents the replay of an OIDC ID token.
type UsedIDToken struct {
	Digest  string    `json:"digest"` // of the claims
	User    string    `json:"user"`
	Expires time.Time `json:"expires"` // when the token is too old anyway
}

// Users of the operator are the cluster's.
var Users = own(Noun[User]{
	Table:   "users",
	Word:    "user",
	Meta:    func(u User) Meta { return Meta{ID: u.ID, Tenant: u.Tenant, Name: u.Name} },
	Bound:   Bound{Rows: 1000, Bytes: 1 << 20},
	Cascade: DeleteWithTenant,
	Shared:  true,
	Indexes: []store.Index[User]{
		{Name: ByRole, Keys: func(u User) []string {
			if u.Operator {
				return append(slices.Collect(maps.Keys(u.Roles)), OperatorOrganization)
			}
			return slices.Collect(maps.Keys(u.Roles))
		}},
		index(ByInvitation, func(u User) string { return u.Invitation }),
		index(BySubject, func(u User) string {
			if u.Subject == "" {
				return ""
			}
			return SubjectKey(u.Issuer, u.Subject)
		}),
	},
})

// APIKeys of the operator have the role operator.
var APIKeys = own(Noun[APIKey]{
	Table:   "api-keys",
	Word:    "API key",
	Meta:    func(k APIKey) Meta { return Meta{ID: k.ID, Tenant: k.Tenant, Name: k.Name} },
	Bound:   Bound{Rows: 1000, Bytes: 1 << 20},
	Cascade: DeleteWithTenant,
	Shared:  true,
	Indexes: []store.Index[APIKey]{index(ByDigest, func(k APIKey) string { return k.Digest })},
})

// Tables of log-ins.
var (
	Sessions = table("sessions", func(s Session) string { return s.Digest },
		index(ByUser, func(s Session) string { return s.User }))

	UsedIDTokens = table("id-tokens", func(t UsedIDToken) string { return t.Digest },
		index(ByUser, func(t UsedIDToken) string { return t.User }))
)

// userPrefix begins the only Organization of a user's certificate. No tenant id has it.
const userPrefix = "user:"

// UserOrganization returns the Organization of a certificate for the user with an id.
func UserOrganization(id string) []string { return []string{userPrefix + id} }

// UserOf returns the id of the user that a certificate's Organization names, if it names one.
func UserOf(organization []string) (id string, ok bool) {
	for _, value := range organization {
		if id, ok := strings.CutPrefix(value, userPrefix); ok {
			return id, true
		}
	}
	return "", false
}

// LoginName returns the name by which a user logs in: NAME@TENANT for a tenant's user.
func LoginName(r store.Reader, u User) string {
	if u.Tenant == Operator {
		return u.Name
	}
	tenant, _ := Tenants.Get(r, u.Tenant) // it outlives its users
	return u.Name + "@" + tenant.Name
}

// withdrawRoles removes the roles that users have in a tenant, from at most so many users.
func withdrawRoles(tx store.Tx, tenant string, most int) (withdrawn int, err error) {
	for user := range Users.By(tx, ByRole, tenant) {
		if err := Users.Put(tx, user.WithRole(tenant, "")); err != nil {
			return 0, err
		}
		if withdrawn++; withdrawn == most {
			break
		}
	}
	return withdrawn, nil
}
