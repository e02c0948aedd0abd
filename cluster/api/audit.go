package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// ChangeAudit at /v1/watch says that there are new audit records. The change has only an id, and
// is sent only to watches that name this type.
const ChangeAudit = "audit"

// Results of audited requests.
const (
	AuditOK      = "ok"
	AuditRefused = "refused" // the caller was not authenticated, not permitted or rate-limited
	AuditFailed  = "failed"
)

// AuditRecord is one request in the audit log.
type AuditRecord struct {
	ID         string    `json:"id" doc:"UUID"`
	Time       time.Time `json:"time"`
	Tenant     string    `json:"tenant" doc:"id; empty for the cluster's own records"`
	TenantName string    `json:"tenant_name"`

	User       string             `json:"user" doc:"the caller's name; empty if it is not known"`
	By         cluster.Credential `json:"by" doc:"certificate, session or api-key; empty if the credential is not known"`
	Credential string             `json:"credential" doc:"the certificate's serial number, or the id of the session or API key"`
	Address    string             `json:"address" doc:"the IP address that the request came from"`
	Forwarded  string             `json:"forwarded" doc:"the IP address that the peer claims to act for (X-Forwarded-For); not verified"`

	Operation string       `json:"operation" doc:"the operation's id in this document"`
	Object    string       `json:"object" doc:"name of the object, or its id if it has no name; of several, the first, or one that matches the search"`
	Objects   []string     `json:"objects,omitempty" doc:"the names of all objects, if the request destroys several; more than 100 make several records"`
	Options   string       `json:"options,omitempty" doc:"the options that selected these objects, as flags of the ciao command"`
	Count     int          `json:"count,omitempty" doc:"number of objects, if the operation takes several"`
	Role      cluster.Role `json:"role,omitempty" doc:"the role that the request grants"`

	Result  string `json:"result" doc:"ok, refused or failed"`
	Reason  string `json:"reason,omitempty" doc:"unauthenticated, rate-limited, or the code of the error"`
	Omitted int    `json:"omitted,omitempty" doc:"number of similar records before this one that were not stored, because they came too fast"`
}
