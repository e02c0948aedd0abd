package apiserver

import (
	"net/http"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// The class decides which records a flood of such requests pushes out.
func TestAuditClasses(t *testing.T) {
	for _, test := range []struct {
		id, method, path string
		by               cluster.Credential
		status           int
		want             state.AuditClass
	}{
		{"stop-instance", http.MethodPost, "/instances/{ref}/stop", cluster.BySession, 200, state.AuditChange},
		{"stop-instance", http.MethodPost, "/instances/{ref}/stop", cluster.BySession, 403, state.AuditRefused},
		{"stop-instance", http.MethodPost, "/instances/{ref}/stop", "", 401, state.AuditAnonymous},
		{"delete-volume", http.MethodDelete, "/volumes/{ref}", cluster.BySession, 204, state.AuditDeletion},
		{"exec", http.MethodGet, "/instances/{ref}/exec", cluster.ByAPIKey, 101, state.AuditChange},
		{"read-logs", http.MethodGet, "/instances/{ref}/logs", cluster.ByAPIKey, 200, state.AuditAccess},
		{"create-session", http.MethodPost, "/sessions", "", 422, state.AuditAnonymous},
		{"change-password", http.MethodPut, "/caller/password", cluster.BySession, 204, state.AuditSession},
		{"join-cluster", http.MethodPost, "/join", "", 200, state.AuditSession},
	} {
		op := operation(test.id, test.method, test.path, "", "")
		c := &call{operation: &op, caller: access.Caller{Name: "ann", By: test.by}, status: test.status}
		if got := classOf(c, resultOf(c)); got != test.want {
			t.Errorf("%s with status %d is of class %s, want %s", test.id, test.status, got, test.want)
		}
	}
}
