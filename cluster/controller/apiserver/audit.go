package apiserver

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/audit"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

type listAudit struct {
	ForTenant
	Page
	User   string `query:"user" maxLength:"254" doc:"only the requests of the caller with this name"`
	Result string `query:"result" enum:"ok,refused,failed"`
	Search string `query:"search" maxLength:"256" doc:"words that must all occur in a record, in any case"`
}

func (s *Server) registerAudit(to audiences) {
	handle(s, to.tenants, operation("list-audit", http.MethodGet, "/audit", "List the audit log, newest first", "audit"), s.listAudit)
	s.observe(s.audit)
}

func (s *Server) listAudit(ctx context.Context, in *listAudit) (api.List[api.AuditRecord], error) {
	page := s.config.Audit.List(scopeOf(ctx), audit.Filter{
		User:   in.User,
		Result: in.Result,
		Search: in.Search,
		After:  in.After,
		Limit:  in.Limit,
	})
	return api.List[api.AuditRecord]{Items: each(page.Entries, auditRecordOf), Next: page.Next, Total: page.Total}, nil
}

func auditRecordOf(e audit.Entry) api.AuditRecord {
	return api.AuditRecord{
		ID:         e.ID,
		Time:       e.Time,
		Tenant:     e.Tenant,
		TenantName: e.TenantName,
		User:       e.User,
		By:         e.By,
		Credential: e.Credential,
		Address:    e.Address,
		Forwarded:  e.Forwarded,
		Operation:  e.Operation,
		Object:     e.Object,
		Objects:    e.Objects,
		Options:    e.Options,
		Count:      e.Count,
		Role:       e.Role,
		Result:     e.Result,
		Reason:     e.Reason,
		Omitted:    e.Omitted,
	}
}

// onlyReads has the operations that change nothing for users although they are not a GET.
var onlyReads = map[string]bool{
	"renew-job": true, "report-source": true, "dry-run": true, "plan": true, "explain-workloads": true, "find-names": true, "check-invitation": true,
	"run-task": true, "follow-rotation": true, // a machine polls these; the handlers mark the calls that matter
}

// audited reports whether every call of an operation is recorded, and not only refused ones. Those
// are changes, and reads of more than metadata: streams, and what viewers may not see.
func (s *Server) audited(op *huma.Operation) bool {
	if op.Method != http.MethodGet {
		return levelOf(op) != access.Peer && !onlyReads[op.OperationID]
	}
	return s.shapes.streams[op.OperationID] || levelOf(op) == access.Member
}

// audit is the observer that writes the audit log.
func (s *Server) audit(ctx context.Context, c *call) {
	result := resultOf(c)
	unknownPath := c.operation.Path == ""
	if unknownPath || result != api.AuditRefused && !s.audited(c.operation) && !c.notable {
		return
	}
	record := audit.Record{
		Class:      classOf(c, result),
		User:       c.caller.Name,
		By:         c.caller.By,
		Credential: c.caller.CredentialID,
		Address:    text(c.origin.Peer),
		Forwarded:  text(c.origin.Forwarded),
		Operation:  c.operation.OperationID,
		Options:    c.options,
		Result:     result,
		Reason:     reasonOf(c),
	}
	if c.lapsed != nil {
		record.User, record.By, record.Credential = c.lapsed.Name, c.lapsed.By, c.lapsed.CredentialID
	}
	if c.node != "" {
		node, _ := s.config.Controller.Node(ctx, c.node) // a node that has left has only its id
		record.User = "node/" + cmp.Or(node.Hostname, c.node)
	}
	for _, about := range s.subjectsOf(c) {
		record.Tenant, record.Object, record.Count, record.Role = about.tenant, about.name, about.count, about.role
		record.Objects = about.names
		if c.repeating {
			s.config.Audit.AddRepeating(record)
		} else {
			s.config.Audit.Add(record)
		}
	}
}

// noteFlag adds a flag to the call's audit record, if the flag is set.
func (c *call) noteFlag(flag string, given bool) {
	if given {
		c.options = strings.TrimSpace(c.options + " " + flag)
	}
}

func resultOf(c *call) string {
	// To a caller without a role in it, a tenant does not exist.
	foreign := c.problem != nil && c.problem.Kind == "tenant" && c.status == http.StatusNotFound && !c.caller.Operator
	switch {
	case c.status < http.StatusBadRequest:
		return api.AuditOK
	case foreign, c.status == http.StatusUnauthorized, c.status == http.StatusForbidden, c.status == http.StatusTooManyRequests:
		return api.AuditRefused
	}
	return api.AuditFailed
}

// reasonOf returns only a code, because an error's message may quote the request.
func reasonOf(c *call) string {
	switch {
	case c.status < http.StatusBadRequest:
		return ""
	case c.status == http.StatusUnauthorized:
		return cmp.Or(c.reason, "unauthenticated")
	case c.status == http.StatusTooManyRequests:
		return "rate-limited"
	}
	return cmp.Or(cmp.Or(c.problem, &api.Problem{}).Code, api.CodeOf(c.status))
}

func classOf(c *call, result string) state.AuditClass {
	switch {
	case len(c.destroyed) > 0: // even if the call failed later
		return state.AuditDeletion
	case result != api.AuditOK && c.caller.By == "" && c.node == "":
		return state.AuditAnonymous
	case result != api.AuditOK:
		return state.AuditRefused
	case aboutCaller(c.operation), levelOf(c.operation) == access.Anonymous:
		return state.AuditSession
	case c.operation.Method == http.MethodDelete:
		return state.AuditDeletion
	case c.operation.Method == http.MethodGet && c.status != http.StatusSwitchingProtocols:
		return state.AuditAccess
	}
	return state.AuditChange
}

// collectionOf returns the first segment of an operation's path, such as instances.
func collectionOf(op *huma.Operation) string {
	collection, _, _ := strings.Cut(strings.TrimPrefix(op.Path, api.Version+"/"), "/")
	return collection
}

// aboutCaller reports whether an operation is about the caller's own log-in, and so needs no role.
func aboutCaller(op *huma.Operation) bool {
	collection := collectionOf(op)
	return collection == "sessions" || collection == "caller"
}
