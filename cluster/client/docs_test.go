package client_test

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestDocumentedExample checks that docs/use/api.md shows startWeb, and runs it on a cluster.
func TestDocumentedExample(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/api.md")
	require.NoError(t, err)
	source, err := os.ReadFile("example_start_test.go")
	require.NoError(t, err)
	const head = "func startWeb"
	_, rest, _ := strings.Cut(string(source), head)
	if !strings.Contains(string(page), "```go\n"+head+rest+"```\n") {
		t.Error("docs/use/api.md does not show startWeb as it is in example_start_test.go")
	}

	a := apiservertest.NewCluster(t)
	user := a.Tenant(apiservertest.Blue)
	for _, name := range []string{client.EnvAdminCert, client.EnvTenant, client.EnvContext, client.EnvAPIKey} {
		t.Setenv(name, "")
		require.NoError(t, os.Unsetenv(name))
	}
	t.Setenv(client.EnvController, a.Address)
	t.Setenv(client.EnvCA, a.CA())
	t.Setenv(client.EnvClientCert, user)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	_, err = a.Client(user).CreateWorkload(ctx, api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: "busybox"})
	require.NoError(t, err)
	var out strings.Builder
	require.NoError(t, startWeb(ctx, &out))
	if !regexp.MustCompile(`^web-1 172\.16\.0\.\d+\nweb-2 172\.16\.0\.\d+\n$`).MatchString(out.String()) {
		t.Errorf("startWeb printed %q, want the names and addresses of two instances", out.String())
	}
}
