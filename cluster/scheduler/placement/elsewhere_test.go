package placement_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
)

func TestMoveLooksUpAHostNameOnce(t *testing.T) {
	passes := 0
	move := placement.Move{
		Requests: []payload.PlacementRequest{{Hostname: "wanted"}},
		Nodes:    func(func(cluster.Node) bool) { passes++ },
	}
	for _, hostname := range []string{"a", "b", "c"} {
		if why := move.Obstacle(cluster.Node{Hostname: hostname, State: cluster.NodeReady}); why != "without the wanted host name" {
			t.Errorf("node %s: %q", hostname, why)
		}
	}
	if passes != 1 {
		t.Errorf("%d passes over all nodes, want 1", passes)
	}
}

func TestOnlyVMsAvoidANodeWithoutTheCPUModel(t *testing.T) {
	n := cluster.Node{
		State: cluster.NodeReady, Roles: []cluster.NodeRole{cluster.Compute}, Kinds: []cluster.Kind{cluster.KindVM, cluster.KindContainer},
		BootProblem: "KVM lacks avx2",
	}
	for _, kind := range n.Kinds {
		move := placement.Move{Requests: []payload.PlacementRequest{{Kind: kind, Role: cluster.Compute}}}
		if why := move.Obstacle(n); (why != "") != (kind == cluster.KindVM) {
			t.Errorf("%s: %q", kind, why)
		}
	}
}
