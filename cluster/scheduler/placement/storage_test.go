package placement_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// An instance whose volume is in Ceph goes where that is reached, and waits while it is nowhere.
func TestStorageIsReached(t *testing.T) {
	c := newCluster()
	reaches := status("host-b")
	reaches.Storages = []cluster.Storage{cluster.StorageCeph}
	join(c, "a", status("host-a"))
	request := want("i", 1, 1)
	request.Storage = cluster.StorageCeph
	_, failure := c.Place(request, epoch)
	if failure == nil || failure.Permanent || !cmp.Equal(failure.Refusals, []payload.Refusal{{Filter: "storage", Nodes: 1}}) {
		t.Errorf("nobody reaches it: %+v", failure)
	}
	join(c, "b", reaches)
	if decision, failure := c.Place(request, epoch); decision.Node != "b" {
		t.Errorf("it goes to %q, %+v", decision.Node, failure)
	}
	local := want("j", 1, 1)
	local.Storage = cluster.StorageLocal
	if decision, failure := c.Place(local, epoch); decision.Node == "" {
		t.Errorf("what is on a node goes nowhere: %+v", failure)
	}
}

func TestNodeThatIsShortOfSpaceComesLast(t *testing.T) {
	c, short := newCluster(), status("host-a")
	short.ShortOfSpace = true
	join(c, "a", short)
	join(c, "b", status("host-b"))
	for _, node := range []string{"b", "a"} {
		if decision, failure := c.Place(want("on-"+node, 1, 1), epoch); decision.Node != node {
			t.Errorf("it goes to %q, want %q: %+v", decision.Node, node, failure)
		}
		c.Disconnected("b")
	}
}
