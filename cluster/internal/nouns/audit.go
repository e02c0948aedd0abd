package nouns

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
)

// AuditValues are the columns of the audit log that are not plain fields.
var AuditValues = map[string]func(api.AuditRecord) string{
	"tenant": func(r api.AuditRecord) string { return r.TenantName },
	"from":   auditOrigin,
	"object": auditObjectWithRole,
	"result": auditResult,
}

func auditOrigin(r api.AuditRecord) string {
	if r.Forwarded == "" {
		return r.Address
	}
	return r.Address + " (claims " + r.Forwarded + ")"
}

// AuditObject describes what a request was about, such as "web-1 and 2 more (--all)".
func AuditObject(r api.AuditRecord) string {
	if r.Options == "" {
		return auditNames(r)
	}
	return strings.TrimSpace(auditNames(r) + " (" + r.Options + ")")
}

func auditNames(r api.AuditRecord) string {
	switch {
	case r.Object == "" && r.Count > 0:
		return fmt.Sprintf("%d in all", r.Count)
	case r.Count > 1:
		return fmt.Sprintf("%s and %d more", r.Object, r.Count-1)
	}
	return r.Object
}

func auditObjectWithRole(r api.AuditRecord) string {
	if r.Role == "" {
		return AuditObject(r)
	}
	return strings.TrimSpace(AuditObject(r) + " (role " + string(r.Role) + ")")
}

func auditResult(r api.AuditRecord) string {
	text := r.Result
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	if r.Omitted > 0 {
		text += fmt.Sprintf(" (%d more omitted)", r.Omitted)
	}
	return text
}
