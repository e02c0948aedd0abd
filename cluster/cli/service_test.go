package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/apiserver/apiservertest"
)

func TestServiceCommands(t *testing.T) {
	become(t, apiservertest.NewCluster(t))
	manifest := func(keys, onFailure string) string {
		return file(t, "workloads: [{name: web, kind: container, stop_grace: 0s, "+keys+"}]\n"+
			"services: [{name: web, workload: web, update: {stable: 0s, "+onFailure+"}}]")
	}
	expect := func(want string) {
		t.Helper()
		if got := works(t, "show", "service", "web", "-f", "{{.state}} {{.image}} {{.revision}}"); got != want+"\n" {
			t.Fatalf("the service is %q, want %q", got, want)
		}
	}
	fails := func(says string, args ...string) {
		t.Helper()
		if s := ciao(t, args...); s.code != 4 || !strings.Contains(s.err, says) {
			t.Fatalf("%s: exit code %d, want 4 and %q: %s", args, s.code, says, s.err)
		}
	}
	const broken = "image: broken, health: {port: 80, path: /fail}"
	works(t, "apply", "--wait", "-f", manifest("image: good", "deadline: 1m"))
	works(t, "restart", "service", "web", "--wait")
	expect("ready good 2")

	fails("is paused", "apply", "--wait", "-f", manifest(broken, "deadline: 1s, on_failure: pause"))
	works(t, "apply", "-f", manifest(broken, "deadline: 1m"))
	works(t, "update", "service", "web", "--resume")
	expect("updating broken 3")
	works(t, "update", "service", "web", "--pause")
	expect("paused broken 3")
	works(t, "rollback", "service", "web", "--wait")
	expect("ready good 2")

	refuses(t, 4, []string{"create", "service", "web"}, "web")
	refuses(t, 2, []string{"update", "service", "web"}, "--pause or --resume")
	refuses(t, 2, []string{"scale", "web", "many"}, "must be a number")
	refuses(t, 3, []string{"scale", "webb", "2"}, "did you mean web?")
	works(t, "delete", "service", "web", "--wait")
	if left := works(t, "list", "instances", "-f", "{{.name}}"); left != "" {
		t.Errorf("instances are left: %s", left)
	}
}
