package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestStatus(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	if got := works(t, "status"); got != "Nothing needs attention.\n" {
		t.Errorf("an empty tenant's status is %q", got)
	}
	expect := func(code int, says string, args ...string) said {
		t.Helper()
		s := ciao(t, append([]string{"status"}, args...)...)
		if s.code != code || !strings.Contains(s.out, says) {
			t.Fatalf("%s: %+v, want exit code %d and %q", args, s, code, says)
		}
		return s
	}
	works(t, "update", "quota", "blue", "instances", "2")
	works(t, "create", "workload", file(t, "{name: good, kind: container, image: app}"), file(t, "{name: bad, kind: container, image: app, command: [exit, '3']}"))
	works(t, "create", "instance", "good", "--name", "good", "--instances", "2", "--wait")
	expect(10, "uses 2 of 2 instances")

	works(t, "delete", "instance", "good-2", "--wait")
	works(t, "create", "instance", "bad", "--name", "bad")
	a.Until("the instance has exited", func() bool { return works(t, "show", "instance", "bad", "-f", "{{.state}}") == "exited\n" })
	expect(11, "Read the log: `ciao logs bad`")
	expect(11, "`ciao --admin --tenant blue logs bad`", "--admin")
	status := decode[api.Status](t, expect(11, "", "-o", "json", "--limit", "1").out)
	if status.Errors != 1 || status.Warnings != 1 || len(status.Items) != 1 || status.Items[0].Cause != cluster.CauseExit {
		t.Errorf("the status is %+v", status)
	}
	refuses(t, 2, []string{"status", "--limit", "0"}, "from 1 to 1000")
}
