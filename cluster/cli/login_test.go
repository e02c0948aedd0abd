package cli_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// prints checks the output of a command line without quoted arguments.
func prints(t *testing.T, line, template, want string) {
	t.Helper()
	if got := strings.Join(strings.Fields(works(t, append(strings.Fields(line), "-f", template)...)), " "); got != want {
		t.Errorf("ciao %s: got %q, want %q", line, got, want)
	}
}

func TestLoginToTwoClusters(t *testing.T) {
	t.Chdir(t.TempDir())
	start(t)
	works(t, "create", "certificate", "ann", "--tenant", "blue")
	works(t, "create", "certificate", "ann", "--tenant", "blue", "--file", "renewed.pem")
	if s := ciao(t, "create", "certificate", "op", "--tenant", "blue", "--operator"); !strings.Contains(s.err, "--tenant is ignored") {
		t.Errorf("no warning that an operator is not limited to the tenant: %+v", s)
	}
	become(t, apiservertest.New(t))
	works(t, "create", "certificate", "ann", "--tenant", "blue", "--file", "second.pem")
	if s := ciao(t, "login", "ann.pem"); s.code != 0 || !strings.Contains(s.err, client.EnvController+" is set and overrides") {
		t.Errorf("no warning about the variables: %+v", s)
	}

	nobody(t)
	works(t, "login", "ann.pem")
	prints(t, "list workloads", "{{.name}}", "busybox")
	stored := strings.TrimSpace(works(t, "context", "list", "-f", "{{.file}}"))
	if info, err := os.Stat(stored); err != nil || info.Mode() != 0o600 {
		t.Errorf("%s: %v, %v", stored, info, err)
	}
	// Both clusters have the same name, user and tenant id, but not the same CA.
	refuses(t, 4, []string{"login", "second.pem"}, `context "test" is another login`, "another CA", "--name", "--replace")
	if s := ciao(t, "login", "renewed.pem"); s.code != 0 || !strings.Contains(s.err, "was replaced") {
		t.Errorf("a renewal: %+v", s)
	}
	second, err := os.ReadFile("second.pem")
	if err != nil {
		t.Fatal(err)
	}
	if code := execute(t.Context(), t, []string{"login", "-", "--name", "two"}, terminal.Streams{In: bytes.NewReader(second), Out: io.Discard, Err: t.Output()}); code != 0 {
		t.Fatalf("login from standard input: exit code %d", code)
	}
	prints(t, "context list", "{{.name}} {{.current}} {{.user}} {{.tenant_name}}", "test false ann blue two true ann blue")
	prints(t, "list workloads", "{{.name}}", "")
	prints(t, "list workloads --context test", "{{.name}}", "busybox")
	for _, line := range [][]string{{"context", "use"}, {"list", "nodes", "--context"}} {
		if out := works(t, append(append([]string{"__complete"}, line...), "")...); !strings.HasPrefix(out, "test\ntwo\n") {
			t.Errorf("%v completes to %q", line, out)
		}
	}

	refuses(t, 3, []string{"context", "delete", "two", "tset"}, "choose from test, two")
	// An unset variable in a script must not select the current context.
	refuses(t, 2, []string{"--context", "", "logout"}, "--context is empty")
	refuses(t, 2, []string{"list", "workloads", "--context="}, "--context is empty")
	if s := ciao(t, "logout", ""); s.code == 0 {
		t.Errorf("an empty name: %+v", s)
	}
	works(t, "logout")
	refuses(t, 2, []string{"list", "workloads"}, "ciao context use NAME", "test")
	works(t, "context", "use", "test")
	prints(t, "list workloads", "{{.name}}", "busybox")
	works(t, "login", "second.pem", "--replace")
	prints(t, "list workloads", "{{.name}}", "")

	if err := os.WriteFile(stored, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	prints(t, "context list", "{{.name}} {{if .problem}}damaged{{end}}", "test damaged")
	works(t, "context", "delete", "test")
	prints(t, "context list", "{{.name}}", "")
}

func TestRefusedLoginSavesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	a, stranger := start(t), apiservertest.New(t)
	works(t, "create", "certificate", "ann", "--tenant", "blue")
	works(t, "create", "certificate", "bob", "--tenant", "blue")
	works(t, "create", "certificate", "cat", "--tenant", "green")
	works(t, "revoke", "certificate", "bob")
	works(t, "delete", "tenant", "green")
	plain := a.Operator()
	nobody(t)
	refuses(t, 5, []string{"login", "bob.pem"}, "revoked", "ask an operator")
	refuses(t, 5, []string{"login", "cat.pem"}, "tenant of this certificate was deleted")
	refuses(t, 5, []string{"login", "ann.pem", "--controller", stranger.Address}, "not the cluster of ann.pem")
	refuses(t, 8, []string{"login", "ann.pem", "--controller", "127.0.0.1:1"}, "cannot reach", "the address in ann.pem")
	refuses(t, 3, []string{"login", "ann.pem", "--tenant", "bleu"}, "did you mean blue")
	refuses(t, 2, []string{"login", "ann.pem", "--name", "../x"}, "cannot name a context")
	refuses(t, 3, []string{"login", "cloud.example.com"}, "ciao create certificate")
	refuses(t, 2, []string{"login", plain}, "--controller HOST and --ca-cert")
	if left, _ := filepath.Glob(filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "*")); left != nil {
		t.Errorf("saved %v", left)
	}

	// A file of an earlier release works with the flags.
	works(t, "login", plain, "--controller", a.Address, "--ca-cert", a.CA(), "--tenant", "blue")
	prints(t, "context list", "{{.name}} {{.role}} {{.tenant_name}}", "default operator blue")
}
