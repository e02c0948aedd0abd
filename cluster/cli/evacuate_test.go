package cli_test

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// TestEvacuateWaitsForTheNodeState checks that a command shows the state after its change.
func TestEvacuateWaitsForTheNodeState(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	node := works(t, "list", "nodes", "-f", "{{.hostname}}")
	node = node[:len(node)-1]
	if got := works(t, "evacuate", node, "--discard-data", "-f", "{{.discard_data}}"); got != "true\n" {
		t.Errorf("discard_data is %s", got)
	}
	if s := ciao(t, "restore", "volume", "db"); s.code != 3 || !strings.Contains(s.err, "ciao rollback volume") {
		t.Errorf("got %+v, want the command that restores data", s)
	}
	for _, verb := range []string{"uncordon", "restore", "uncordon"} {
		if state := works(t, "evacuate", node, "-f", "{{.state}} {{.evacuated}}"); state != "maintenance true\n" {
			t.Errorf("an evacuated node is %s", state)
		}
		if state := works(t, verb, node, "-f", "{{.state}} {{.evacuated}}"); state != "ready false\n" {
			t.Errorf("after %s, the node is %s", verb, state)
		}
	}
}

// No loop runs, so the volume moves only when the test says so.
func TestEvacuateWithDataWaitsForVolumes(t *testing.T) {
	a := apiservertest.NewStill(t)
	become(t, a)
	a.AddMovableVolumes("data", apiservertest.Blue)
	place := func(node string) {
		id := strings.TrimSpace(works(t, "show", "node", node, "-f", "{{.id}}"))
		a.Change(func(tx store.Tx) error {
			v, _ := state.PeekVolume(tx, apiservertest.Blue, "data")
			v.Node, v.Made = id, true
			return state.Volumes.Put(tx, v)
		})
	}
	place("node-1")
	refuses(t, 2, strings.Fields("evacuate node-1 --with-data --discard-data"), "use one of them")
	refuses(t, 2, strings.Fields("evacuate node-1 --with-data --lost"), "use one of them")
	refuses(t, 2, strings.Fields("evacuate node-1 --bandwidth 1MiB"), "need --with-data")

	evacuate := "evacuate node-1 --with-data --bandwidth 1MiB --max-pause 1m --wait"
	refuses(t, 9, strings.Fields(evacuate+" --timeout 200ms"), "not empty yet")
	if n, err := a.Controller.Node(t.Context(), "node-1"); err != nil || n.MoveOptions.Bandwidth != 1<<20 || n.MoveOptions.MaxPause.String() != "1m0s" {
		t.Errorf("the node is %+v, %v", n, err)
	}
	works(t, "evacuate", "node-2", "--wait")
	refuses(t, 4, strings.Fields(evacuate), "volume data of tenant blue stays", "in maintenance")
	place("node-2")
	works(t, strings.Fields(evacuate)...)
}

func TestOnlyAStartByNameGivesLostDataUp(t *testing.T) {
	parallel(t)
	a := apiservertest.NewStill(t)
	become(t, a)
	a.AddHeldInstance("db")
	refuses(t, 4, strings.Fields("restart instance db"), "its data was lost")
	refuses(t, 4, strings.Fields("start instance --label name=db"), "its data was lost")
	if got := works(t, "start", "instance", "db", "-f", "{{.desired}}"); got != "active\n" {
		t.Errorf("it should be %s", got)
	}
}
