package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestTextHasNamesAndJSONHasIDs(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	setenv(t, client.EnvAdminCert, "")
	works(t, "create", "workload", file(t, "{name: busybox, kind: container, image: busybox}"))
	works(t, "create", "instance", "busybox", "--name", "web", "--label", "owner="+apiservertest.Blue, "--wait")
	web := decode[api.Instance](t, works(t, "show", "instance", "web", "-o", "json"))

	for command, want := range map[string]string{
		"list instances -o wide":          `simulated .* ` + web.ID,
		"list instances --node simulated": `web +active`,
		"show instance web":               `(?s)tenant +blue\n.*node +simulated\n.*labels +owner=` + apiservertest.Blue,
		"list cncis":                      `blue +simulated`,
		"list events":                     `placed on node simulated: `,
		"list events -o yaml":             `placed on node ` + web.Node,
		"list instances -f {{.node}}":     `^[0-9a-f-]{36}\n$`,
	} {
		out := works(t, strings.Fields(command)...)
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("ciao %s does not match %s:\n%s", command, want, out)
		}
	}

	setenv(t, client.EnvAdminCert, a.Operator())
	works(t, "create", "pool", "lab", "--address", "203.0.113.1", "--address", "203.0.113.2")
	address := strings.TrimSpace(works(t, "create", "external-ip", "-f", "{{.address}}"))
	refuses(t, 4, []string{"remove", "external-ip", "lab", address}, "tenant blue has")
	refuses(t, 4, []string{"create", "tenant", "other", "--id", apiservertest.Blue}, apiservertest.Blue)
}
