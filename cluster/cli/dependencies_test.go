package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestApplyWithDependencies(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	const manifest = `name: shop
workloads:
- {name: server, kind: container, image: server}
- {name: migrate, kind: container, image: server, command: [exit, "7"], on_exit: stay}
services:
- {name: app, workload: server, depends_on: [{service: migrate, condition: completed}]}
- {name: migrate, workload: migrate, depends_on: [{service: db}]}
- {name: db, workload: server}
`
	apply := func(edits ...string) []string {
		return []string{"apply", "--wait", "-f", file(t, strings.NewReplacer(edits...).Replace(manifest))}
	}
	failsOnce := func(want ...string) {
		t.Helper()
		result := ciao(t, apply()...)
		_, last, _ := strings.Cut(result.err, "ciao: ")
		for _, text := range want {
			if result.code != 4 || strings.Count(last, text) != 1 {
				t.Fatalf("exit code %d, want 4 and %q once in the error:\n%s", result.code, text, result.err)
			}
		}
	}
	refuses(t, 2, apply("db, workload: server", "db, workload: server, depends_on: [{service: app}]"), "line 6,", "app -> migrate -> db -> app")
	refuses(t, 2, apply("service: db", "service: bd"), "line 7,", "there is no service bd")
	if result := ciao(t, apply("service: db", "service: bd")...); strings.Contains(result.err, "no service migrate") {
		t.Errorf("one mistake is reported twice: %s", result.err)
	}

	a.SetProbe("db-1", cluster.HealthFailing)
	failsOnce("waiting for db, which has failed: db-1 is not ready: its simulated", "`ciao logs db-1`")
	explains(t, "explain service app", "app is waiting", "waits for migrate to complete, but db-1", "db is updating", "migrate is waiting")
	explains(t, "show service app -o json", `"waits_for"`, `"cause": "check"`)
	explains(t, "list projects", "shop", "0/3")

	a.SetProbe("db-1", cluster.HealthPassing)
	a.Until("db is ready", func() bool { return strings.Contains(works(t, "explain", "service", "db"), "db is ready") })
	failsOnce("app is waiting for migrate, which has failed", "code 7", "`ciao logs migrate-1`")
	works(t, apply(`"7"`, `"0"`)...)
	explains(t, "show project shop", "ready", "3/3")
	works(t, "delete", "service", "db", "app", "migrate", "--wait")
}
