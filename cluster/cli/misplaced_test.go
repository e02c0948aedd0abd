package cli_test

import (
	"encoding/base64"
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestMisplacedPasswordsAreNotPrinted(t *testing.T) {
	t.Chdir(t.TempDir())
	start(t)
	password := client.GeneratePassword()
	const create = "create repository offsite /backups "
	for _, test := range []struct {
		line string
		code int
		says string
	}{
		{create + "--password-file %", 2, "--password-file: this is a password"},
		{create + "--password-file a/%", 2, "--password-file: cannot open"},
		{create + "--password-file key --credentials KEY=%", 3, "--credentials: cannot open"},
		{create + "--password-file key --credentials ID=a KEY=%", 2, "too many arguments"},
		{"update repository offsite --password-file %", 3, "--password-file: cannot open"},
		{"create secret db --file %", 2, "--file: cannot open"},
		{"create instance busybox --env-file KEY=%", 3, "env file 1: cannot open"},
		{"compose --env-file KEY=% config", 2, "--env-file: cannot open"},
		{"create secret db %", 2, "too many arguments"},
		{"create secret db=% --stdin", 2, "NAME cannot contain ="},
		{"update secret db=%", 2, "NAME cannot contain ="},
		{"update secret db %", 2, "too many arguments"},
		{"create login registry.example --user ann --password-stdin %", 2, "too many arguments"},
		{"create user ann %", 2, "too many arguments"},
		{"login ann %", 2, "too many arguments"},
	} {
		s := ciao(t, strings.Fields(strings.ReplaceAll(test.line, "%", password))...)
		if s.code != test.code || !strings.Contains(s.err, test.says) || strings.Contains(s.out+s.err, password) {
			t.Errorf("%s: got %+v, want exit code %d and %q without the password", test.line, s, test.code, test.says)
		}
	}
	if s := script(t, "create secret db "+password+"\n"); s.code == 0 || strings.Contains(s.err, password) {
		t.Errorf("in the shell: %+v", s)
	}
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("files were created: %v, %v", left, err)
	}
}

func TestEmptyAPIKeyWarns(t *testing.T) {
	t.Chdir(t.TempDir())
	start(t)
	works(t, "create", "certificate", "ann", "--tenant", "blue")
	nobody(t)
	works(t, "login", "ann.pem")
	warns := func(want bool, args ...string) {
		t.Helper()
		if s := ciao(t, args...); s.code != 0 || strings.Contains(s.err, "is set but empty") != want {
			t.Errorf("%v: got %+v, want a warning: %t", args, s, want)
		}
	}
	warns(false, "whoami")
	t.Setenv(client.EnvAPIKey, "")
	warns(true, "whoami")
	warns(false, "whoami", "--context", "test")
}

func TestLoginAsText(t *testing.T) {
	t.Chdir(t.TempDir())
	start(t)
	works(t, "create", "certificate", "ann", "--tenant", "blue")
	works(t, "create", "certificate", "job", "--tenant", "blue")
	nobody(t)
	works(t, "login", "ann.pem")
	file, err := os.ReadFile("job.pem")
	require.NoError(t, err)
	text := base64.StdEncoding.EncodeToString(file)
	t.Setenv(client.EnvClientCertText, text)
	prints(t, "whoami", "{{.name}}", "job")

	project := "name: p\nservices: {a: {image: busybox, command: 'echo $CIAO_CLIENT_CERT', environment: [CIAO_CLIENT_CERT]}}"
	require.NoError(t, os.WriteFile("compose.yaml", []byte(project), 0o600))
	for _, args := range [][]string{{"compose", "config"}, {"context", "list"}} {
		if s := ciao(t, args...); s.code != 0 || !strings.Contains(s.err, client.EnvClientCertText) || strings.Contains(s.out+s.err, text[:60]) {
			t.Errorf("%v: got %+v, want a warning without the login", args, s)
		}
	}

	t.Setenv(client.EnvClientCertText, "")
	refuses(t, 2, []string{"whoami"}, "is set but empty")
	prints(t, "whoami --context test", "{{.name}}", "ann")
}
