package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
)

func TestServiceCommands(t *testing.T) {
	parallel(t)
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

func TestRevisionsAndFailedUpdates(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	apply := func(keys string) []string {
		return []string{"apply", "--wait", "-f", file(t, "workloads: [{name: web, kind: container, stop_grace: 0s, "+keys+"}]\n"+
			"services: [{name: web, workload: web, update: {stable: 0s}}]")}
	}
	expect := func(want string, args ...string) {
		t.Helper()
		if got := works(t, args...); !strings.Contains(got, want) {
			t.Fatalf("%s prints %q, want %q", args, got, want)
		}
	}
	fails := func(says string, args []string) {
		t.Helper()
		if s := ciao(t, args...); s.code != 4 || !strings.Contains(s.err, says) {
			t.Fatalf("%s: exit code %d, want 4 and %q: %s", args, s.code, says, s.err)
		}
	}
	history := []string{"list", "revisions", "web", "-f", "{{.revision}} {{.state}} {{.workload.image}} {{join \",\" .changes}}"}
	for _, image := range []string{"v1", "v2", "v3"} {
		works(t, apply("image: "+image)...)
	}
	works(t, "restart", "service", "web", "--wait")
	expect("1 good v1 \n2 previous v2 image\n4 current v3 image\n", history...)
	expect("previous", "list", "revisions", "web")
	expect("v2", "rollback", "service", "web", "--wait", "-f", "{{.image}}")
	expect("v1", "rollback", "service", "web", "--to", "1", "--wait", "-f", "{{.image}}")
	refuses(t, 4, []string{"rollback", "service", "web", "--to", "3"}, "earlier revisions: 2, 4")
	refuses(t, 2, []string{"rollback", "service", "web", "--to", "0"}, "begin with 1")
	refuses(t, 3, []string{"list", "revisions", "webb"}, "did you mean web?")
	expect("has rolled back to revision 1", "list", "events", "--service", "web", "-f", "{{.message}}")
	refuses(t, 3, []string{"list", "events", "--service", "webb"}, "webb")

	id := works(t, "show", "instance", "web-1", "-f", "{{.id}}")
	fails("its image could not be pulled", apply("image: "+simulate.AbsentImage))
	expect(id, "show", "instance", "web-1", "-f", "{{.id}}")

	fails("`ciao explain service web` shows the end of its log", apply("image: v4, command: [exit, '3'], on_exit: stay, health: {port: 80, path: /fail}"))
	expect("The log of web-1 ended with:\n  ", "explain", "service", "web")
	expect("6 abandoned v4", history...)
}

// A rollback skips restarts, so after a failed one it would downgrade the service.
func TestRollbackIsAdvisedOnlyIfItUndoesTheUpdate(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	apply := func(image, policy string) []string {
		return []string{"apply", "--wait", "-f", file(t, "workloads: [{name: web, kind: container, stop_grace: 0s, health: {port: 80}, image: "+image+"}]\n"+
			"services: [{name: web, workload: web, update: {stable: 0s, "+policy+"}}]")}
	}
	pauses := func(advised bool, args ...string) {
		t.Helper()
		if s := ciao(t, args...); s.code != 4 || !strings.Contains(s.err, "--resume") || strings.Contains(s.err, "ciao rollback") != advised {
			t.Errorf("%s: exit code %d: %s", args[0], s.code, s.err)
		}
		if advice := works(t, "show", "service", "web", "-f", "{{.attention.next.advice}}"); strings.Contains(advice, "roll it back") != advised {
			t.Errorf("after %s, the advice is %q", args[0], advice)
		}
	}
	works(t, apply("v1", "deadline: 1m")...)
	works(t, apply("v2", "deadline: 1m")...)
	works(t, apply("v2", "deadline: 1s")...)
	a.SetProbe("web-1", cluster.HealthFailing)
	pauses(false, "restart", "service", "web", "--wait")
	pauses(true, apply("v3", "deadline: 1s, on_failure: pause")...)
}
