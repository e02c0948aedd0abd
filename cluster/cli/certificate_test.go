package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func TestLoginFileHasAnAddressThatTheAPINames(t *testing.T) {
	t.Chdir(t.TempDir())
	start(t)
	refuses(t, 2, []string{"create", "certificate", "ann", "--tenant", "blue", "--address", "cloud.test"}, "localhost, 127.0.0.1", "--api-name cloud.test")
	refuses(t, 3, []string{"create", "certificate", "ann", "--tenant", "blue", "--file", "no/such/ann.pem"})
	refuses(t, 3, []string{"show", "certificate", "ann"}) // neither issued one
	prints(t, "create certificate ann --tenant blue --address localhost", "{{.controller}}", "localhost:8889")
	if s := ciao(t, "create", "certificate", "bob", "--operator"); s.code != 0 || !strings.Contains(s.err, "reachable only from this machine") {
		t.Errorf("no note about a loopback address: %+v", s)
	}
}

func TestListAndRevokeCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	a := start(t) // has used the certificate "someone", which nobody recorded
	issue := func(name, tenant, file string) (serial string) {
		return strings.TrimSpace(works(t, "create", "certificate", name, "--tenant", tenant, "--file", file, "-f", "{{.serial}}"))
	}
	first, second := issue("ada", "blue", "1.pem"), issue("ada", "blue", "2.pem")
	issue("ada", "green", "3.pem")
	issue("Bob B./2", "green", "4.pem")
	if err := os.WriteFile("ada", []byte("an unrelated file"), 0o600); err != nil {
		t.Fatal(err)
	}
	const status = `{{.name}}:{{.role}}:{{join "," .tenant_names}}:{{.revoked}}`
	t.Setenv(client.EnvTenant, "green") // neither filters the list nor resolves a name

	refuses(t, 4, []string{"revoke", "certificate", "Bob B./2", "ada"}, "3 certificates are named", first, second, "tenant green", "--all")
	refuses(t, 3, []string{"revoke", "certificate", "Bob B./2", "adda"}, "did you mean ada")
	refuses(t, 3, []string{"revoke", "certificate", "someone", "--tenant", "green"}, "in tenant green")
	refuses(t, 4, []string{"revoke", "certificate", "root"}, "lock you out", "--force")
	refuses(t, 2, []string{"revoke", "certificate", a.Daemon()}, "not a user's certificate")
	refuses(t, 2, []string{"revoke", "certificate", apiservertest.New(t).Operator()}, "not issued by this cluster's CA")
	works(t, "revoke", "certificate", "ada", "--tenant", "green")
	prints(t, "list certificates --tenant green", status, "Bob B./2:tenant:green:false ada:tenant:green:true")

	works(t, "login", "1.pem")
	works(t, "revoke", "certificate", strings.ToUpper(first))
	refuses(t, 5, []string{"list", "workloads", "--context", "test"}, "revoked", "ciao login --name test FILE")
	prints(t, "show certificate ada", "{{.serial}}", second) // the only valid one
	issue("ada", "blue", "5.pem")
	refuses(t, 2, []string{"revoke", "certificate", "ada", "--all", "--tenant", ""}, "--tenant is empty")
	works(t, "revoke", "certificate", "ada", "--all")
	works(t, "revoke", "certificate", "ada")                                                        // again
	works(t, "revoke", "certificate", "someone", a.User(certs.User("unused", apiservertest.Green))) // no record
	prints(t, "list certificates", "{{if not .revoked}}"+status+"{{end}}", "Bob B./2:tenant:green:false root:operator::false")
	prints(t, "show certificate unused", status, "unused:tenant:green:true")
	if events := works(t, "list", "events", "--admin"); strings.Count(events, "CertificateRevoked") != 6 {
		t.Errorf("want an event for each of 6 certificates: %s", events)
	}

	refuses(t, 5, []string{"list", "certificates", "--cert", "4.pem"}, "operator")
	refuses(t, 5, []string{"revoke", "certificate", "root", "--cert", "4.pem"}, "operator")
	works(t, "revoke", "certificate", "root", "--force")
	refuses(t, 5, []string{"list", "certificates"}, "revoked")
}
