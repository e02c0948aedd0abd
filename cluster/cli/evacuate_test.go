package cli_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/apiserver/apiservertest"
)

// TestEvacuateWaitsForTheNodeState checks that a command shows the state after its change.
func TestEvacuateWaitsForTheNodeState(t *testing.T) {
	become(t, apiservertest.NewCluster(t))
	node := works(t, "list", "nodes", "-f", "{{.hostname}}")
	node = node[:len(node)-1]
	if got := works(t, "evacuate", node, "--discard-data", "-f", "{{.discard_data}}"); got != "true\n" {
		t.Errorf("discard_data is %s", got)
	}
	for range 3 {
		if state := works(t, "evacuate", node, "-f", "{{.state}} {{.evacuated}}"); state != "maintenance true\n" {
			t.Errorf("an evacuated node is %s", state)
		}
		if state := works(t, "restore", node, "-f", "{{.state}} {{.evacuated}}"); state != "ready false\n" {
			t.Errorf("a restored node is %s", state)
		}
	}
}
