package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func TestListAudit(t *testing.T) {
	parallel(t)
	a := start(t)
	const name = "eve\x1b[2J\nroot"
	a.Client(a.User(certs.User(name, apiservertest.Blue))).Forwarding("198.51.100.7").Nodes(t.Context(), "")
	works(t, "create", "tenant", "red")

	table := works(t, "list", "audit")
	if strings.Count(table, "\n") != 3 || strings.Contains(table, "\x1b") || !strings.Contains(table, "127.0.0.1 (claims 198.51.100.7)") {
		t.Errorf("the table is %q", table)
	}
	if found := decode[api.List[api.AuditRecord]](t, works(t, "list", "audit", "--user", name, "-o", "json")).Items; len(found) != 1 || found[0].User != name {
		t.Errorf("--user found %+v", found)
	}
	if got := works(t, "list", "audit", "--admin", "--result", "ok", "--search", "CREATE", "-f", "{{.object}}"); got != "red\nbusybox\n" {
		t.Errorf("--admin lists %q", got)
	}
	if s := ciao(t, "list", "audit", "--limit", "1"); strings.Count(s.out, "\n") != 2 || !strings.Contains(s.err, "newest 1 of 2") {
		t.Errorf("--limit 1: %+v", s)
	}
	refuses(t, 2, []string{"list", "audit", "--result", "denied"}, "ok, refused or failed")
}
