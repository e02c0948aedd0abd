// Package access tests users, roles, API keys and the audit log.
package access

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "access", Summary: "users, roles, API keys and the audit log", Tests: []bat.Test{
		{
			Name:        "Viewer",
			Summary:     "An invited viewer logs in and reads, but cannot execute commands.",
			Description: "Invites a viewer, who sets a password, logs in, lists instances, tries exec and logs out. Skipped where OIDC replaces passwords.",
			Expected:    "Only exec is refused, the session ends at log-out, and the audit log has each step and no secret.",
			Run:         viewer,
		},
		{
			Name:        "APIKey",
			Summary:     "An API key works until it is revoked.",
			Description: "Creates a member's API key, creates a workload with it, revokes it and uses it again.",
			Expected:    "The last request is refused, and the audit log names the key that created the workload.",
			Run:         apiKey,
		},
	}}
}

func viewer(ctx context.Context, t *bat.T) {
	tenant, anonymous, password := t.Tenant(ctx), anonymous(t), rand.Text()
	invited, err := tenant.API.CreateUser(ctx, api.CreateUser{Name: "vera", Role: cluster.RoleViewer})
	if errors.Is(err, cluster.ErrConflict) {
		t.Skipf("the cluster has no passwords: %v", err)
	}
	t.Need(err, "invite a viewer")
	_, err = anonymous.CreateSession(ctx, api.CreateSession{Invitation: invited.Invitation, Password: password})
	t.Need(err, "accept the invitation")
	session, err := anonymous.CreateSession(ctx, api.CreateSession{Name: invited.Name, Password: password})
	t.Need(err, "log in")

	vera := anonymous.WithToken(session.Token)
	_, err = vera.Instances(ctx, client.InstanceFilter{})
	t.Need(err, "list instances as a viewer")
	// The role is checked first, so a member would get "not found".
	_, err = vera.Exec(ctx, "web", client.Execution{Command: []string{"true"}, Output: io.Discard, Errors: io.Discard})
	refused(t, "exec as a viewer", err)
	t.Need(vera.DeleteSession(ctx), "log out")
	_, err = vera.Instances(ctx, client.InstanceFilter{})
	refused(t, "a request after log-out", err)

	recorded(ctx, t, tenant, "create-user", "ok", invited.Name)
	recorded(ctx, t, tenant, "create-session", "ok", invited.Name)
	recorded(ctx, t, tenant, "exec", "refused", invited.Name, "web")
	recorded(ctx, t, tenant, "delete-session", "ok", invited.Name)
	printed := t.Ciao(ctx, tenant.ID, "list", "audit", "-o", "json").Works(t, "list the audit log").Out
	if slices.ContainsFunc([]string{password, invited.Invitation, session.Token}, func(secret string) bool { return strings.Contains(printed, secret) }) {
		t.Errorf("the audit log has a password or a token")
	}
}

func apiKey(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	key, err := tenant.API.CreateAPIKey(ctx, api.CreateAPIKey{Name: "ci", Role: cluster.RoleMember, ValidFor: cluster.Duration(time.Hour)})
	t.Need(err, "create an API key")
	ci := anonymous(t).WithToken(key.Key)
	_, err = ci.CreateWorkload(ctx, t.Cluster.SleeperOf(cluster.KindProcess, "build"))
	t.Need(err, "create a workload with the key")
	t.Need(tenant.API.DeleteAPIKey(ctx, key.Name), "revoke the key")
	_, err = ci.Workloads(ctx)
	refused(t, "a request with a revoked key", err)

	recorded(ctx, t, tenant, "create-workload", "ok", "build", key.ID)
	recorded(ctx, t, tenant, "delete-api-key", "ok", key.Name)
}

// anonymous returns a client without a certificate.
func anonymous(t *bat.T) *client.Client {
	c, err := client.New(t.Cluster.As(bat.User{}))
	t.Need(err, "create a client without a certificate")
	t.Cleanup(func(context.Context) { c.Close() })
	return c
}

func refused(t *bat.T, what string, err error) {
	if !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("%s: got %v, expected a refusal", what, err)
	}
}

// recorded waits for an audit record with all the words. Another controller may not have stored it
// yet.
func recorded(ctx context.Context, t *bat.T, tenant *bat.Tenant, words ...string) {
	search := strings.Join(words, " ")
	t.Poll(ctx, 10*time.Second, "the audit log has "+search, func(ctx context.Context) (bool, string) {
		found, err := tenant.API.Audit(ctx, client.AuditFilter{Search: search})
		t.Need(err, "read the audit log")
		return len(found.Items) > 0, "no such record"
	})
}
