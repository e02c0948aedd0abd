package state

import (
	"cmp"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// AuditRecord is one request in the audit log. Its id is a UUID of version 7.
type AuditRecord struct {
	ID     string     `json:"id"`
	Time   time.Time  `json:"time"`
	Tenant string     `json:"tenant,omitempty"` // empty for the cluster's own records
	Class  AuditClass `json:"class"`

	User       string             `json:"user,omitempty"`
	By         cluster.Credential `json:"by,omitempty"`
	Credential string             `json:"credential,omitempty"`
	Address    string             `json:"address"`
	Forwarded  string             `json:"forwarded,omitempty"` // the peer's claim

	Operation string       `json:"operation"`
	Object    string       `json:"object,omitempty"`
	Count     int          `json:"count,omitempty"` // of objects, if the operation takes several
	Role      cluster.Role `json:"role,omitempty"`  // that was granted
	// Objects names all that the request destroyed, if it takes several. Object is the first.
	Objects []string `json:"objects,omitempty"`
	Options string   `json:"options,omitempty"` // that selected the objects, as flags of ciao

	Result string `json:"result"`
	Reason string `json:"reason,omitempty"`
	// Omitted counts earlier records of the same tenant and class that were not stored.
	Omitted int `json:"omitted,omitempty"`
}

// AuditClass groups records by what it takes to cause them. Each class is trimmed by itself, so
// that viewers and anonymous callers cannot push out what members, owners and operators have done.
type AuditClass string

// Classes of audit records.
const (
	AuditDeletion  AuditClass = "deletion"  // requests that destroyed something
	AuditChange    AuditClass = "change"    // other successful changes, terminals and consoles
	AuditAccess    AuditClass = "access"    // successful reads
	AuditSession   AuditClass = "session"   // successful requests that need no role, such as log-ins
	AuditRefused   AuditClass = "refused"   // unsuccessful requests of authenticated callers
	AuditAnonymous AuditClass = "anonymous" // unsuccessful requests of all others
)

// ByAuditGroup is the index of audit records by AuditRecord.Group.
const ByAuditGroup = "group"

// Group names the records of the same tenant and class.
func (a AuditRecord) Group() string { return a.Tenant + "/" + string(a.Class) }

// Weight is what the record counts against the bound of its class: one for each name.
func (a AuditRecord) Weight() int { return max(1, len(a.Objects)) }

// Audit is the audit log. Only package audit writes it.
var Audit = table("audit", func(a AuditRecord) string { return a.ID },
	// not ownerKey, which would wake every tenant's watch for the cluster's records
	index(ByTenant, func(a AuditRecord) string { return cmp.Or(a.Tenant, "cluster/") }),
	store.Index[AuditRecord]{
		Name:  ByAuditGroup,
		Keys:  func(a AuditRecord) []string { return []string{a.Group()} },
		Weigh: func(a AuditRecord, size int64) store.Tally { return store.Tally{Rows: int64(a.Weight()), Bytes: size} },
	})
