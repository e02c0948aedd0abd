package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// CreateCertificate requests a user's certificate. The private key stays with the caller.
type CreateCertificate struct {
	Name     string           `json:"name" minLength:"1" maxLength:"64" doc:"the name by which it is listed and revoked"`
	Tenants  []string         `json:"tenants,omitempty" maxItems:"64" doc:"ids or names of the tenants that the user may act for"`
	Operator bool             `json:"operator,omitempty" doc:"the user may act for all tenants; leave tenants empty"`
	User     string           `json:"user,omitempty" maxLength:"253" doc:"id or log-in name of a user, whose current roles then apply; leave tenants and operator empty"`
	Request  string           `json:"request" minLength:"1" maxLength:"8192" doc:"certificate signing request (PKCS #10) in PEM; only its key is used"`
	ValidFor cluster.Duration `json:"valid_for,omitempty" doc:"a duration such as 720h; a year by default"`
}

// Roles of certificates.
const (
	RoleOperator = "operator"
	RoleTenant   = "tenant"
	RoleUser     = "user"
)

// UserPrefix and a user's id are the Organization of a certificate that stands for that user.
const UserPrefix = "user:"

// Certificate is the certificate of a user or an operator.
type Certificate struct {
	Name        string    `json:"name"`
	Role        string    `json:"role" doc:"operator, tenant or user"`
	User        string    `json:"user,omitempty" doc:"with the role user: the log-in name, or the id of a deleted user"`
	Tenants     []string  `json:"tenants" nullable:"false" doc:"ids, or admin for an operator; for a user, the tenant that the user belongs to"`
	TenantNames []string  `json:"tenant_names" nullable:"false" doc:"a deleted tenant appears as its id; empty for an operator"`
	Serial      string    `json:"serial" doc:"hexadecimal"`
	Expires     time.Time `json:"expires,omitzero" doc:"absent if an earlier release issued it and it has not been used since"`
	Revoked     bool      `json:"revoked" doc:"also true if its user was deleted"`
	UserDeleted bool      `json:"user_deleted,omitempty"`
	Machine     string    `json:"machine,omitempty" doc:"the controller whose admin.pem this is; its demotion or removal revokes the certificate"`
	Issuer      string    `json:"issuer,omitempty" doc:"who created it; absent if that was not recorded"`
	Certificate string    `json:"certificate,omitempty" doc:"PEM; only in the response that creates it"`
	Authorities string    `json:"authorities,omitempty" doc:"the cluster's CAs in PEM, in the same response"`
	Cluster     string    `json:"cluster,omitempty" doc:"the cluster's name, in the same response"`
	Controller  string    `json:"controller,omitempty" doc:"controller.address of the cluster file, in the same response"`
}

// RevokeCertificates selects users' certificates. Either all are revoked, or none.
type RevokeCertificates struct {
	Refs         []string `json:"refs,omitempty" maxItems:"1000" doc:"names or serial numbers"`
	Tenant       string   `json:"tenant,omitempty" minLength:"1" maxLength:"64" doc:"id or name; refs then match only this tenant's certificates"`
	All          bool     `json:"all,omitempty" doc:"revoke every certificate of a name, instead of refusing an ambiguous one"`
	Certificates []string `json:"certificates,omitempty" maxItems:"1000" doc:"in PEM, without keys; the cluster needs no record of these"`
	Force        bool     `json:"force,omitempty" doc:"allow revoking the caller's own certificate"`
}
