package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// States of users.
const (
	UserInvited = "invited"
	UserActive  = "active"
)

// How users log in.
const (
	LoginPassword = "password"
	LoginOIDC     = "oidc"
)

// States of API keys.
const (
	KeyActive   = "active"
	KeyExpired  = "expired"
	KeyDisabled = "disabled" // its creator has lost the right to it
)

// Types of changes that only owners see.
const (
	ChangeUser   = "user"
	ChangeAPIKey = "api-key"
)

// User is a person. A user belongs to one tenant (ann@blue), or to the cluster (ann).
type User struct {
	ID       string       `json:"id" doc:"UUID"`
	Name     string       `json:"name" doc:"the log-in name: NAME@TENANT for a tenant's user"`
	Tenant   string       `json:"tenant" doc:"id of the tenant that the user belongs to; empty for a user of the cluster"`
	Operator bool         `json:"operator"`
	Roles    []Membership `json:"roles" nullable:"false" doc:"only operators see roles in other tenants"`
	State    string       `json:"state" doc:"invited or active"`
	Login    string       `json:"login" doc:"password or oidc; empty before the first log-in"`
	Seen     time.Time    `json:"seen,omitzero" doc:"last use of a session, to within ten minutes"`
	Created  time.Time    `json:"created"`

	SecondFactor string `json:"second_factor,omitempty" doc:"on or off; absent with OIDC, and for a user of the cluster as a tenant sees it"`

	InvitationExpires time.Time `json:"invitation_expires,omitzero"`
	Invitation        string    `json:"invitation,omitempty" doc:"the invitation's token; only in the response that creates it"`
	InvitationURL     string    `json:"invitation_url,omitempty" doc:"the link to send, in the same response, if web.url is set"`
}

// CreateUser invites a user of the request's tenant. An operator who names no tenant invites a user
// of the cluster.
type CreateUser struct {
	Name string       `json:"name" minLength:"1" maxLength:"127" doc:"NAME or NAME@TENANT"`
	Role cluster.Role `json:"role,omitempty" enum:"viewer,member,owner,operator" doc:"member by default in a tenant; operator or none for a user of the cluster"`
}

// UpdateUser sets a user's role in the request's tenant. An operator who names no tenant grants or
// withdraws the role operator.
type UpdateUser struct {
	Role cluster.Role `json:"role" enum:"viewer,member,owner,operator,none"`
}

// RoleNone in UpdateUser withdraws a role.
const RoleNone cluster.Role = "none"

// InvitationPath is the page of the web UI that accepts an invitation. The token follows.
const InvitationPath = "/invitation/"

// Invitation is what the holder of an invitation's token may know.
type Invitation struct {
	User    string    `json:"user" doc:"the log-in name"`
	Expires time.Time `json:"expires"`

	SecondFactor bool `json:"second_factor,omitempty" doc:"accepting it needs a code"`
}

// CheckInvitation asks whether an invitation is still valid.
type CheckInvitation struct {
	Invitation string `json:"invitation" minLength:"1" maxLength:"128"`
}

// CreateSession logs in: with a name and password, with an invitation and the password to set, or
// with an OIDC ID token. A user with a second factor adds a code. If that is missing or wrong, the
// Problem for a name and the right password has a challenge, which then replaces both.
type CreateSession struct {
	Name       string `json:"name,omitempty" maxLength:"254"`
	Password   string `json:"password,omitempty" maxLength:"1024"`
	Invitation string `json:"invitation,omitempty" maxLength:"128"`
	IDToken    string `json:"id_token,omitempty" maxLength:"16384"`
	Challenge  string `json:"challenge,omitempty" maxLength:"1024" doc:"from the refusal of an earlier attempt"`
	Code       string `json:"code,omitempty" maxLength:"64" doc:"a TOTP code or a recovery code"`
}

// Session is a log-in. Its token is sent as a bearer token.
type Session struct {
	Token   string    `json:"token"`
	User    string    `json:"user" doc:"the log-in name"`
	Expires time.Time `json:"expires" doc:"at the latest; it also ends after 12 hours without use"`
}

// ChangePassword replaces the caller's password, and ends the user's other sessions.
type ChangePassword struct {
	Current  string `json:"current" minLength:"1" maxLength:"1024"`
	Password string `json:"password" minLength:"1" maxLength:"1024"`
}

// APIKey is a bearer token for programs such as CI jobs.
type APIKey struct {
	ID      string       `json:"id" doc:"UUID"`
	Name    string       `json:"name"`
	Tenant  string       `json:"tenant" doc:"empty with the roles operator and metrics"`
	Role    cluster.Role `json:"role"`
	Creator string       `json:"creator" doc:"name of the caller that created it"`
	Expires time.Time    `json:"expires"`
	Seen    time.Time    `json:"seen,omitzero" doc:"last use, to within ten minutes"`
	Created time.Time    `json:"created"`
	Key     string       `json:"key,omitempty" doc:"the key; only in the response that creates it"`

	State       string       `json:"state" doc:"active, expired, or disabled if its creator has lost the right to it"`
	CurrentRole cluster.Role `json:"current_role,omitempty" doc:"the lower of role and its creator's present role; absent unless it is active"`
	Reason      string       `json:"reason,omitempty" doc:"why it is not active"`
}

// CreateAPIKey creates an API key, which can never do more than its creator.
type CreateAPIKey struct {
	Name     string           `json:"name" minLength:"1" maxLength:"63"`
	Role     cluster.Role     `json:"role,omitempty" enum:"viewer,member,owner,operator,metrics" doc:"member by default; operator and metrics, which can only read /metrics, are for no tenant"`
	ValidFor cluster.Duration `json:"valid_for,omitempty" doc:"a duration such as 720h; 90 days by default"`
}
