package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// explains checks that the output of a command has all of the texts, and none that begins with !.
func explains(t *testing.T, command string, texts ...string) {
	t.Helper()
	explainsWithCode(t, 0, command, texts...)
}

func explainsWithCode(t *testing.T, code int, command string, texts ...string) {
	t.Helper()
	s := ciao(t, strings.Fields(command)...)
	if s.code != code {
		t.Errorf("ciao %s: exit code %d, want %d: %s", command, s.code, code, s.err)
	}
	out := s.out
	t.Logf("ciao %s\n%s", command, out)
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(out, text) == absent {
			t.Errorf("ciao %s: %q is there: %t", command, text, absent)
		}
	}
}

func container(name, more string) string {
	return fmt.Sprintf("name: %s\nkind: container\nimage: busybox\n%s\n", name, more)
}

// The first round also places the tenant's CNCI. e-pvm is left to the tests of package placement,
// because here it would follow the load of the machine.
func TestExplainWorkloadAgreesWithPlacement(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	a.AddNode()
	a.AddNode()
	become(t, a)
	for _, policy := range []string{"first-fit", "spread", "round-robin", "pack"} {
		name := file(t, container(policy, "requirements: {vcpus: 0.1, memory_mib: 16, placement: "+policy+"}"))
		for round := range 2 {
			e := decode[api.WorkloadExplanation](t, works(t, "--admin", "--tenant", "blue", "explain", "workload", name, "--instances", "2", "-o", "json"))
			if round == 0 {
				works(t, "create", "workload", name)
			}
			explained, real := map[string]int{}, map[string]int{}
			for _, n := range e.Placement.Nodes {
				explained[n.Node] = n.Instances
			}
			for _, node := range strings.Fields(works(t, "create", "instance", policy, "--instances", "2", "--wait", "-f", "{{.node}}")) {
				real[node]++
			}
			if diff := cmp.Diff(explained, real); diff != "" || !e.Fits {
				t.Errorf("%s, round %d: fits %t (-explained +real): %s", policy, round, e.Fits, diff)
			}
		}
	}
}

func TestExplainWorkload(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	web := file(t, busybox)
	explains(t, "explain workload "+web, "busybox would go to simulated: ", "(first-fit)", "!%")
	explains(t, "explain workload -o json "+web, `"fits": true`, "!share")
	explains(t, "--admin --tenant blue explain workload "+web, "allocated, with it: simulated ")
	apart := "explain workload --instances 3 " + file(t, container("apart", "requirements: {spread: g}"))
	explainsWithCode(t, 7, "--admin --tenant blue "+apart, "1 of 3 instances of apart would be placed: 1 to simulated")
	explainsWithCode(t, 7, apart, "not all 3 instances of apart would be placed\nthe first would go to simulated",
		"the rest would get no node: 1 with another instance of its group", "requirements.spread")
	explainsWithCode(t, 7, apart+" -o json", `"placed": 0`, `!"instances"`)

	port := "ports: [{port: 80, published: 8080}]"
	explainsWithCode(t, 4, "explain workload "+file(t, strings.Join([]string{
		container("first", port),
		container("second", port),
		container("far", "requirements: {labels: {zone: b}}"),
		container("huge", "requirements: {memory_mib: 4000000}"),
		"name: vm\nkind: vm\nimage: absent\n",
	}, "---\n")),
		"first would go to", "second would be refused: ", "8080",
		"far would get no node: no node can take it now: 1 without the wanted labels\nCorrect requirements.labels",
		"even if it were empty", "vm would be refused: ", "there is no image absent")
	expectWords(t, "", "list", "workloads", "-f", "{{.name}}")
	expectWords(t, "", "list", "instances", "-f", "{{.name}}")
	expectWords(t, "", "list", "cncis", "-f", "{{.id}}")

	works(t, "create", "workload", web)
	manifest := file(t, "instances:\n- {name: a, workload: busybox, count: 2}\n- {name: b, workload: busybox}\n")
	expectWords(t, "busybox 3", "explain", "workload", manifest, "-f", "{{.workload}} {{.placement.placed}}")
	expectWords(t, "busybox 1", "explain", "workload", manifest, "--instances", "1", "-f", "{{.workload}} {{.placement.placed}}")
	works(t, "update", "quota", "blue", "instances", "2")
	expectWords(t, "true", "explain", "workload", "busybox", "--instances", "2", "-f", "{{.fits}}")
	explainsWithCode(t, 6, "explain workload busybox --instances 3 -f {{.fits}},{{.problem.code}}", "false,over-quota")
	refuses(t, 3, []string{"explain", "workload", "busybx"}, "did you mean busybox?")
	refuses(t, 3, []string{"explain", "workload", "absent.yaml"}, "absent.yaml")
	refuses(t, 2, []string{"explain", "workload", "busybox", "--instances", "0"}, "from 1 to 10000")
	refuses(t, 2, []string{"explain", "workload", "busybox", web, "--instances", "6000"}, "ask about fewer")
}

func TestExplainInstance(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	works(t, "create", "workload", file(t, container("apart", "requirements: {spread: g, placement: pack}")))
	works(t, "create", "instance", "apart", "--name", "one", "--wait")
	works(t, "create", "instance", "apart", "--name", "two")
	explains(t, "explain instance two", "two is pending: ", "1 with another instance of its group", "now: ", "keeps trying", "requirements.spread")

	// The recorded reason stays when the cluster changes.
	works(t, "stop", "instance", "two", "--wait")
	a.AddNode()
	const recorded = "one is on simulated: the only node with room (pack), when it was placed\n"
	explains(t, "explain instance one", recorded, "!now")
	explains(t, "--admin explain instance one", recorded, "allocated now, with it: simulated ", "%, simulated ")
	explains(t, "explain instance two", "two is stopped\nnow: a node has room for it\n", "`ciao start instance two`", "!simulated")
	explains(t, "explain instance two -o json", `"placed": 1`, `"nodes": []`, "!share")
	refuses(t, 3, []string{"explain", "instance", "onw"}, "did you mean one?")

	works(t, "create", "workload", file(t, container("huge", "requirements: {memory_mib: 4000000}")))
	works(t, "create", "instance", "huge", "--name", "huge")
	a.Until("it has failed", func() bool {
		return decode[api.Instance](t, works(t, "show", "instance", "huge", "-o", "json")).State == cluster.Failed
	})
	explains(t, "explain instance huge", "huge has failed: no node could take", "2 without enough free memory", "a larger node", "!ciao start")
}

func TestExplainWithoutScheduler(t *testing.T) {
	parallel(t)
	start(t)
	works(t, "create", "instance", "busybox", "--name", "web")
	explains(t, "explain instance web", "web is pending: ", "now: unknown, because the controller is not connected to the scheduler")
	refuses(t, 8, []string{"explain", "workload", "busybox"}, "not connected to the scheduler")
}
