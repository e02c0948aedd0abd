package cli_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// TestSeveralNames checks that commands that take a name also take several.
func TestSeveralNames(t *testing.T) {
	parallel(t)
	start(t)
	works(t, "create", "workload", file(t, "name: other\nkind: container\nimage: busybox\n"))
	works(t, "create", "instance", "busybox", "--instances", "2", "--name", "web")
	if got := works(t, "show", "workload", "busybox", "other", "busybox", "-f", "{{.name}}"); got != "busybox\nother\n" {
		t.Errorf("shown are %q", got)
	}
	if items := decode[list](t, works(t, "show", "instance", "web-1", "web-2", "-o", "json")).Items; len(items) != 2 || items[1]["name"] != "web-2" {
		t.Errorf("as JSON: %v", items)
	}
	if table := works(t, "show", "instance", "web-1", "web-2"); strings.Count(table, "\n\nid ") != 1 {
		t.Errorf("the tables are\n%s", table)
	}
	if s := ciao(t, "show", "workload", "otter", "busybox", "-f", "{{.name}}"); s.code != 3 || s.out != "busybox\n" || !strings.Contains(s.err, "did you mean other?") {
		t.Errorf("show of one that is not there: %+v", s)
	}
	refuses(t, 3, []string{"delete", "instance", "web-1", "wbe-2"}, "nothing was done", "did you mean web-2?")
	refuses(t, 3, []string{"delete", "workload", "other", "nosuch"}, "nothing was done", "`ciao list workloads`")
	refuses(t, 3, []string{"detach", "volume", "nosuch", "neither"}, `"nosuch"`, `"neither"`)
	if left := works(t, "list", "instances", "-f", "{{.name}} {{.desired}}"); left != "web-1 active\nweb-2 active\n" {
		t.Errorf("left are %q", left)
	}
	works(t, "create", "volume", "one", "--size", "1MiB")
	works(t, "create", "volume", "two", "--size", "1.5MiB")
	works(t, "delete", "volume", "one", "two", "one")
	works(t, "delete", "workload", "other")
	refuses(t, 2, []string{"create", "volume", "big", "--size", "1,5GiB"}, "1.5GiB")
	refuses(t, 3, []string{"create", "instance", "busybox", "--volume", "busybax:/data"}, `volume "busybax"`, "see `ciao list volumes`")
}

func TestLogsOfSeveral(t *testing.T) {
	parallel(t)
	startCluster(t)
	works(t, "create", "instance", "idle", "--name", "db", "--wait")
	if got := works(t, "logs", "web", "db"); got != "web | started\ndb  | started\n" {
		t.Errorf("their logs are %q", got)
	}
	works(t, "stop", "instance", "web", "db", "--wait")
	if got := works(t, "logs", "-f", "-n", "1", "db", "web"); !strings.Contains(got, "web | stopped\n") || !strings.Contains(got, "db  | stopped\n") {
		t.Errorf("followed: %q", got)
	}
	refuses(t, 3, []string{"logs", "web", "dd"}, "did you mean db?")
}

// TestCommandsKeepTheirFlags checks that flags after the name of the instance go to the command in
// it.
func TestCommandsKeepTheirFlags(t *testing.T) {
	parallel(t)
	startCluster(t)
	for _, args := range [][]string{
		{"exec", "web", "warn", "--tenant", "x", "-i", "--", "y"}, {"exec", "web", "--", "warn", "--tenant", "x", "-i", "--", "y"}, {"exec", "web", "-i", "--", "warn", "--tenant", "x", "-i", "--", "y"},
	} {
		if s := ciao(t, args...); s != (said{"", "--tenant x -i -- y\n", 0}) {
			t.Errorf("%v: %+v", args, s)
		}
	}
}

func TestApplySeveralFiles(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	recipe := file(t, "workloads: [{name: web, kind: container, image: busybox}]\n")
	front, back := file(t, "instances: [{name: front, workload: web}]\n"), file(t, "instances: [{name: back, workload: web}]\n")
	refuses(t, 2, []string{"apply", "-f", front, "-f", file(t, "instances: [{name: front, workload: other}]\n")}, "instance front is in "+front+", too")
	got := results(t, "-f", recipe, "-f", front, back)
	if want := map[string]string{"web": "created", "front": "created", "back": "created"}; !maps.Equal(got, want) {
		t.Errorf("results are %v", got)
	}
	works(t, "create", "workload", file(t, "name: one\nkind: container\nimage: busybox\n"), file(t, "name: two\nkind: container\nimage: busybox\n"))
	works(t, "show", "workload", "one", "two")
	// as with apply
	works(t, "create", "workload", "-f", file(t, "name: three\nkind: container\nimage: busybox\n"))
	if got := works(t, "show", "workload", "three", "-f", "{{.name}}"); got != "three\n" {
		t.Errorf("shown is %q", got)
	}
	refuses(t, 2, []string{"create", "workload", "-f", "{{.name}}"}, "FILE is missing")
}
