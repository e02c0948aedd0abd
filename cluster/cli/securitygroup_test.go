package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

const guardedShop = `name: shop
security_groups:
- {name: app, outbound: [{to: db, port: 5432}]}
- {name: db, inbound: [{from: app, port: 5432}, {from: 192.0.2.0/24, port: 8000-8100}], outbound: none}
workloads:
- {name: web, kind: container, image: busybox, security_groups: [app]}
- {name: db, kind: container, image: busybox, ports: [{port: 5432}], security_groups: [db]}
services:
- {name: web, workload: web}
instances:
- {name: db, workload: db}
`

func mentions(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q lacks %q", text, part)
		}
	}
}

func TestSecurityGroupCommands(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	dry := ciao(t, "apply", "--dry-run", "-f", file(t, guardedShop))
	mentions(t, dry.out, "+from 192.0.2.0/24 tcp/8000-8100")
	mentions(t, dry.err, "workload db publishes port 5432/tcp, but no rule allows it")
	refuses(t, 3, []string{"show", "security-group", "db"})

	works(t, "apply", "--wait", "-f", file(t, guardedShop))
	shown := works(t, "show", "security-group", "db", "-o", "yaml")
	mentions(t, works(t, "apply", "-f", file(t, shown)), "unchanged")
	refuses(t, 4, []string{"apply", "-f", file(t, "{name: other, security_groups: [{name: db}]}")}, "line 1", "--take-over")
	refuses(t, 4, []string{"apply", "-f", file(t, strings.Replace(guardedShop, "groups: [db]", "groups: [app]", 1))}, "ciao attach security-group")

	mentions(t, works(t, "explain", "connection", "web", "db:5432"), "web-1 to db is allowed")
	if s := ciao(t, "explain", "connection", "web", "db/icmp"); s.code != 1 || !strings.Contains(s.out, "add {to: db, protocol: icmp}") {
		t.Errorf("a refused connection gave %+v", s)
	}
	refuses(t, 2, []string{"explain", "connection", "web", "db"}, "db:5432")

	mentions(t, works(t, "attach", "security-group", "app", "db"), "app")
	works(t, "detach", "security-group", "db", "db")
	mentions(t, works(t, "show", "security-group", "app"), "db, web-1")
	mentions(t, ciao(t, "apply", "-f", file(t, guardedShop)).err, "`ciao attach security-group db db` adds it")
	refuses(t, 4, []string{"delete", "security-group", "app"}, "service web, instance db, workload web")
	a.Until("the audit log names group and instance", func() bool { return strings.Contains(works(t, "list", "audit"), "app (db)") })
}

func TestServiceChangesSecurityGroupsInPlace(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	manifest := func(group, image string) string {
		return file(t, strings.NewReplacer("GROUP", group, "IMAGE", image).Replace(`name: shop
security_groups: [{name: GROUP, inbound: [{from: GROUP}]}]
workloads: [{name: web, kind: container, image: IMAGE, security_groups: [GROUP]}]
services: [{name: web, workload: web, update: {stable: 0s}}]`))
	}
	instance := func() string {
		return works(t, "show", "instance", "web-1", "-f", "{{.id}} {{.generation}} {{.security_groups}}")
	}
	works(t, "apply", "--wait", "-f", manifest("one", "busybox"))
	before := instance()
	mentions(t, works(t, "apply", "--wait", "-f", manifest("two", "busybox")), "1 will keep running")
	if got := instance(); got != strings.Replace(before, "[one]", "[two]", 1) {
		t.Errorf("%q has become %q", before, got)
	}
	works(t, "rollback", "service", "web", "--wait")
	if got := instance(); got != before {
		t.Errorf("%q has become %q", before, got)
	}

	works(t, "apply", "--wait", "--prune", "-f", manifest("three", "busybox"))
	if got := works(t, "list", "security-groups", "-f", "{{.name}}"); got != "three\n" {
		t.Errorf("the groups are %q", got)
	}
	refuses(t, 3, []string{"rollback", "service", "web"}, `security group "one"`)

	// An instance that an update cannot reach joins the new groups all the same.
	works(t, "stop", "instance", "web-1", "--wait")
	works(t, "apply", "-f", manifest("four", "nginx"))
	a.Until("the outdated instance is in the new group", func() bool { return strings.Contains(instance(), before[:36]+" 1 [four]") })
}

func TestNoInstanceWithoutItsSecurityGroups(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	groups := file(t, "security_groups: [{name: db, inbound: none}]")
	works(t, "--admin", "--tenant", "green", "apply", "-f", groups)
	works(t, "--admin", "create", "workload", file(t, "{name: db, visibility: public, kind: container, image: busybox, security_groups: [db]}"))
	for _, command := range [][]string{
		{"create", "instance", "db"},
		{"create", "service", "db", "--workload", "db"},
		{"create", "job", "db", "--workload", "db"},
		{"run", "--workload", "db"},
	} {
		refuses(t, 3, command, `security group "db"`, "ciao apply")
	}
}
