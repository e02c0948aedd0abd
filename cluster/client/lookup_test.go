package client_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestLookup(t *testing.T) {
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, t.TempDir())
	}
	contexts, err := client.UserContexts()
	require.NoError(t, err)
	for name, organization := range map[string]string{"prod": "admin", "dev": "t-dev"} {
		login := newLogin(t, name+":1", organization)
		login.Tenant = "t-" + name
		_, err := contexts.Save(t.Context(), name, login, false)
		require.NoError(t, err)
	}
	require.NoError(t, contexts.Use(t.Context(), "dev"))
	ci := filepath.Join(t.TempDir(), "ci.pem")
	require.NoError(t, os.WriteFile(ci, newLogin(t, "ci:1", "admin").Encode(), 0o600))

	type env = map[string]string
	type selection = client.Selection
	type config = client.Config
	saved := func(name, tenant string) config {
		return config{Controller: name + ":1", Certificate: contexts.File(name), CA: contexts.File(name), Tenant: tenant, Context: name}
	}
	other := env{client.EnvController: "other", client.EnvClientCert: "u.pem", client.EnvCA: "ca.pem", client.EnvTenant: "blue"}
	for name, test := range map[string]struct {
		flags selection
		env   env
		want  config
		err   error
	}{
		"the current context":              {want: saved("dev", "t-dev")},
		"CIAO_CONTEXT":                     {env: env{client.EnvContext: "prod"}, want: saved("prod", "t-prod")},
		"--context over CIAO_CONTEXT":      {flags: selection{Context: "dev"}, env: env{client.EnvContext: "prod"}, want: saved("dev", "t-dev")},
		"--context over another cluster":   {flags: selection{Context: "prod"}, env: other, want: saved("prod", "t-prod")},
		"the tenant variable":              {env: env{client.EnvTenant: "blue"}, want: saved("dev", "blue")},
		"--tenant over its variable":       {flags: selection{Tenant: "red"}, env: env{client.EnvTenant: "blue"}, want: saved("dev", "red")},
		"--admin drops the default tenant": {flags: selection{Context: "prod", Admin: true}, want: saved("prod", "")},
		"--admin in a tenant's context":    {flags: selection{Admin: true}, err: cluster.ErrPermission},
		"variables over the current one":   {env: other, want: config{Controller: "other", Certificate: "u.pem", CA: "ca.pem", Tenant: "blue"}},
		"an address gets no key":           {env: env{client.EnvController: "other"}, want: config{Controller: "other"}},
		"nor does --controller":            {flags: selection{Controller: "other"}, env: env{client.EnvContext: "prod"}, want: config{Controller: "other"}},
		"a key gets no address":            {flags: selection{Certificate: "u.pem"}, want: config{Certificate: "u.pem"}},
		"an operator's file gives no key":  {env: env{client.EnvAdminCert: ci}, want: config{Controller: "ci:1"}},
		"nor does a user's with --admin":   {flags: selection{Admin: true}, env: env{client.EnvClientCert: ci}, want: config{Controller: "ci:1"}},
		"a login file alone":               {flags: selection{Admin: true}, env: env{client.EnvAdminCert: ci}, want: config{Controller: "ci:1", Certificate: ci, CA: ci}},
		"a login file with an address":     {env: env{client.EnvController: "other", client.EnvClientCert: ci}, want: config{Controller: "other", Certificate: ci}},
		"CIAO_CONTEXT and an address":      {env: env{client.EnvContext: "prod", client.EnvController: "other"}, err: cluster.ErrInvalid},
		"an unknown context":               {env: env{client.EnvContext: "test"}, err: cluster.ErrNotFound},
		"a path as a context":              {flags: selection{Context: "../contexts/dev"}, err: cluster.ErrNotFound},
	} {
		test.flags.Getenv = func(name string) string { return test.env[name] }
		got, err := client.Lookup(test.flags)
		if diff := cmp.Diff(test.want, got, cmpopts.IgnoreFields(config{}, "Origin", "Operator")); diff != "" || !errors.Is(err, test.err) {
			t.Errorf("%s: %v (-want +got): %s", name, err, diff)
		}
	}
}

func TestLookupWithAHomeThatIsNoDirectory(t *testing.T) {
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, os.DevNull)
	}
	if got, err := client.Lookup(client.Selection{Getenv: func(string) string { return "" }}); err != nil || got != (client.Config{}) {
		t.Errorf("got %+v and %v, want no cluster", got, err)
	}
}

func TestConcurrentLoginsDoNotOverwriteEachOther(t *testing.T) {
	contexts := client.Contexts{Directory: t.TempDir()}
	var group sync.WaitGroup
	saved := make(chan client.Login, 8)
	for range cap(saved) {
		login := newLogin(t, "lab:1", "t1")
		group.Go(func() {
			if _, err := contexts.Save(t.Context(), "lab", login, false); err == nil {
				saved <- login
			} else if !errors.Is(err, cluster.ErrExists) {
				t.Error(err)
			}
		})
	}
	group.Wait()
	kept, err := contexts.Load("lab")
	if err != nil || len(saved) != 1 || !kept.Certificate.Equal((<-saved).Certificate) {
		t.Errorf("not exactly one login was saved and kept: %v", err)
	}
}
