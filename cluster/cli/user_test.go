package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestUserCommands(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	setenv(t, client.EnvTenant, "blue")
	s := ciao(t, "create", "user", "ann", "--role", "viewer")
	if t.Log(s); !strings.Contains(s.out, "WEB-URL/invitation/ciao_invitation_") || !strings.Contains(s.err, "web.url") {
		t.Errorf("without web.url: %+v", s)
	}
	prints(t, "create user root --role operator", "{{.name}}:{{.operator}}", "root:true")
	prints(t, "create user gus@green --admin", "{{.name}}", "gus@green")
	prints(t, "update user root --role member", "{{range .roles}}{{.tenant_name}}{{end}}", "blue")
	t.Log(works(t, "list", "users", "--admin"), works(t, "show", "user", "ann@blue"))
	prints(t, "list users", "{{.name}}", "ann@blue root")
	prints(t, "update user ann@blue --invite", "{{len .invitation}}", "42")

	refuses(t, 2, []string{"create", "user", "bob", "--role", "admin"}, "viewer, member, owner, operator")
	refuses(t, 2, []string{"update", "user", "ann"}, "--role", "--invite")
	refuses(t, 3, []string{"show", "user", "anne@blue"}, "did you mean ann@blue")
	refuses(t, 5, []string{"delete", "user", "root"}, "--role none")
	works(t, "delete", "user", "gus@green", "root", "--admin")
	prints(t, "list users --admin", "{{.name}}", "ann@blue")
}

func TestSecondFactorCommands(t *testing.T) {
	parallel(t)
	a := apiservertest.New(t)
	become(t, a)
	a.AddUserWithFactor("ann", apiservertest.Blue)
	if list := works(t, "list", "users", "--tenant", "blue"); !regexp.MustCompile(`SECOND FACTOR.*\n.* on `).MatchString(list) {
		t.Errorf("the list is\n%s", list)
	}
	refuses(t, 2, []string{"update", "user", "ann@blue", "--reset-second-factor", "--invite"}, "either")
	prints(t, "update user ann@blue --reset-second-factor", "{{.second_factor}}", "off")
	prints(t, "update tenant blue --require-second-factor", "{{.require_second_factor}}", "true")
	if shown := works(t, "update", "tenant", "blue", "--require-second-factor=false"); !regexp.MustCompile(`(?i)second factor:? +(no|false)`).MatchString(shown) {
		t.Errorf("the tenant is\n%s", shown)
	}
}

func TestOperatorsCertificateIsTakenForAnotherTenant(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	prints(t, "create user ann --tenant green", "{{.name}}", "ann@green")
	prints(t, "update user ann@green --role viewer", "{{.name}}", "ann@green")
	prints(t, "list users --tenant green", "{{.name}}", "ann@green")
	prints(t, "create api-key ci --tenant green", "{{.creator}}", "root")
	prints(t, "create api-key ci --tenant blue", "{{.creator}}", "someone")
	prints(t, "list audit --tenant green --limit 1", "{{.object}}", "ci")
	refuses(t, 3, []string{"list", "instances", "--tenant", "green"}, "--admin")
	works(t, "create", "user", "bob", "--admin")
	refuses(t, 3, []string{"delete", "user", "ann@green", "bob"}) // bob is short for bob@blue
	works(t, "delete", "user", "ann@green")
	setenv(t, client.EnvAdminCert, "")
	if s := ciao(t, "list", "users", "--tenant", "green"); !strings.Contains(s.err, "not found") || strings.Contains(s.err, "--admin") {
		t.Errorf("without an operator's certificate: %+v", s)
	}
}

func TestAPIKeyReplacesTheCertificates(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	key := works(t, "create", "api-key", "ci", "--role", "viewer", "--valid-for", "30d")
	if !regexp.MustCompile(`^ciao_key_\w+\n$`).MatchString(key) {
		t.Fatalf("standard output is %q", key)
	}
	refuses(t, 2, []string{"create", "api-key", "other", "--valid-for", "0s"}, "--valid-for")
	t.Log(works(t, "list", "api-keys"), works(t, "show", "api-key", "ci"))

	setenv(t, client.EnvAPIKey, key)
	t.Log(works(t, "whoami"))
	prints(t, "whoami --admin", "{{.name}}:{{.by}}", "api-key/ci:api-key")
	refuses(t, 5, []string{"exec", "web", "true"}, "yours is viewer") // a WebSocket
	setenv(t, client.EnvAPIKey, "")
	works(t, "delete", "api-key", "ci")

	setenv(t, client.EnvAPIKey, key)
	refuses(t, 5, []string{"list", "instances"}, "was deleted")
	nobody(t)
	setenv(t, client.EnvAPIKey, key)
	refuses(t, 2, []string{"list", "instances"}, client.EnvController)
	setenv(t, client.EnvAPIKey, "two\nlines")
	refuses(t, 2, []string{"list", "instances"}, "create api-key")
}

func TestCertificateOfAUser(t *testing.T) {
	t.Chdir(t.TempDir())
	a := apiservertest.New(t)
	become(t, a)
	works(t, "create", "user", "ann", "--role", "viewer")
	refuses(t, 3, []string{"create", "certificate", "ann", "--user", "anne@blue"}, "user")
	refuses(t, 2, []string{"create", "certificate", "ann", "--user", "ann@blue", "--operator"}, "--user")
	works(t, "create", "certificate", "ann", "--user", "ann@blue")
	works(t, "create", "certificate", "laptop", "--user", "ann@blue")
	prints(t, "show certificate ann", `{{.role}}:{{.user}}:{{join "," .tenant_names}}`, "user:ann@blue:blue")
	works(t, "login", "ann.pem", "--name", "ann")
	refuses(t, 5, []string{"create", "api-key", "ci", "--context", "ann"}, "owner")

	works(t, "update", "user", "ann", "--role", "owner")
	key := works(t, "create", "api-key", "ci", "--cert", "laptop.pem")
	works(t, "revoke", "certificate", "laptop", "--tenant", "blue")
	prints(t, "list api-keys --context ann", "{{.creator}}:{{.state}}", "ann@blue:disabled")
	works(t, "delete", "user", "ann")
	refuses(t, 5, []string{"whoami", "--context", "ann"}, "deleted")
	prints(t, "show certificate ann", "{{.revoked}}:{{.user_deleted}}", "true:true")
	t.Setenv(client.EnvAPIKey, key)
	refuses(t, 5, []string{"whoami"}, "creator was deleted")
}

func TestAnotherRoleKeepsTheDefaultTenant(t *testing.T) {
	t.Chdir(t.TempDir())
	become(t, apiservertest.New(t))
	works(t, "create", "user", "bob", "--admin")
	works(t, "update", "user", "bob", "--role", "viewer", "--admin", "--tenant", "green")
	works(t, "create", "certificate", "bob", "--user", "bob")
	works(t, "login", "bob.pem", "--name", "bob")
	works(t, "update", "user", "bob", "--role", "member") // as the owner of blue
	refuses(t, 5, []string{"delete", "instance", "--all", "--context", "bob"}, "yours is viewer")
}
