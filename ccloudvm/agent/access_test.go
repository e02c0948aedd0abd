package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/internal/require"
)

func accessWith(a *Agent, env map[string]string) (Access, error) {
	return a.Access(func(name string) string { return env[name] }, func(name string) bool { return env[name] != "" })
}

func TestAccessSelectsKeys(t *testing.T) {
	for _, test := range []struct{ agent, variables, want string }{
		{"claude", "CLAUDE_CODE_OAUTH_TOKEN", "[{CLAUDE_CODE_OAUTH_TOKEN [api.anthropic.com]}] [api.anthropic.com]"},
		{"codex", "OPENAI_API_KEY CODEX_API_KEY", "[{CODEX_API_KEY [api.openai.com]}] [api.openai.com]"},
		{"opencode", "OPENAI_API_KEY XAI_API_KEY", "[{OPENAI_API_KEY [api.openai.com]} {XAI_API_KEY [api.x.ai]}] [api.openai.com api.x.ai]"},
	} {
		env := map[string]string{}
		for _, name := range strings.Fields(test.variables) {
			env[name] = "real-key"
		}
		access, err := accessWith(load(t, test.agent), env)
		if err != nil || fmt.Sprint(access.Keys, access.Hosts) != test.want || strings.Contains(fmt.Sprint(access), "real-key") {
			t.Errorf("%s with %s: %+v, %v", test.agent, test.variables, access, err)
		}
	}
	_, err := accessWith(load(t, "claude"), nil)
	if !errors.Is(err, ccloudvm.ErrInvalid) || !strings.Contains(err.Error(), "export ANTHROPIC_API_KEY or CLAUDE_CODE_OAUTH_TOKEN") {
		t.Errorf("without a key: %v", err)
	}
}

func TestGateway(t *testing.T) {
	through := func(url string) (Access, error) {
		return accessWith(load(t, "claude"), map[string]string{"ANTHROPIC_API_KEY": "key", "ANTHROPIC_BASE_URL": url})
	}
	for url, want := range map[string]string{
		"https://Gateway.test/v1":  "[gateway.test] https://Gateway.test/v1",
		"https://a.test:8443":      "[a.test:8443] https://a.test:8443",
		"https://localhost:8443/a": "[localhost:8443] https://10.0.2.2:8443/a",
		"https://127.0.0.1":        "[localhost:443] https://10.0.2.2:443",
		"https://[2001:db8::1]":    "[[2001:db8::1]:443] https://[2001:db8::1]",
	} {
		access, err := through(url)
		require.NoError(t, err)
		if got := fmt.Sprint(access.Hosts, " ", access.Env["ANTHROPIC_BASE_URL"]); got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
		require.NoError(t, egress.Secret{Name: access.Keys[0].Variable, Hosts: access.Keys[0].Hosts}.CheckHosts(access.Hosts))
	}
	for url, want := range map[string]string{
		"http://localhost:4000":       "only into HTTPS requests",
		"a.test":                      "not an https URL",
		"https://*.test":              "not a single host",
		"https://me:hunter2@a.test":   "remove that part",
		"https://a.test/?key=hunter2": "remove that part",
	} {
		if _, err := through(url); !errors.Is(err, ccloudvm.ErrInvalid) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
}
