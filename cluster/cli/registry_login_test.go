package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestRegistryLoginCommands(t *testing.T) {
	a := apiservertest.NewCluster(t)
	become(t, a)
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	printed := ""
	for _, arguments := range []string{"https://index.docker.io/v1/ --user old", "docker.io -u ann", "localhost:5000 --user bob -o json"} {
		s := script(t, "create login "+arguments+" --password-stdin <<EOF\nhunter2\nEOF\n")
		if printed += s.out + s.err; s.code != 0 {
			t.Fatalf("create login %s: %+v", arguments, s)
		}
	}
	if got := works(t, "show", "login", "registry-1.docker.io", "localhost:5000", "-f", "{{.name}} {{.user}}"); got != "docker.io ann\nlocalhost:5000 bob\n" {
		t.Errorf("the logins are %q", got)
	}
	refuses(t, 2, []string{"create", "login", "ghcr.io", "--user", "ann"}, "--password-stdin")
	refuses(t, 2, []string{"create", "login", "ghcr.io", "--user", "ann", "--password-stdin"}, "is empty")
	refuses(t, 3, []string{"create", "login", "ghcr.io", "--from-docker"}, "docker login ghcr.io")
	works(t, "delete", "login", "localhost:5000")
	a.Until("the audit log has the commands", func() bool { return strings.Contains(works(t, "list", "audit", "-o", "json"), "delete-login") })
	for _, what := range []string{"logins", "events", "audit"} {
		printed += works(t, "list", what, "-o", "json")
	}
	if printed += rowLines(t, backUp(t)); strings.Contains(printed, "hunter2") {
		t.Errorf("the password is in a list or in the backup:\n%s", printed)
	}
}
