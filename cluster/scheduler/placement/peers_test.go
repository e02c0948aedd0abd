package placement

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

func TestInstancesOfAServicePreferNodesWithoutIt(t *testing.T) {
	for _, policy := range policies {
		c := New(Config{Overcommit: cluster.DefaultOvercommit(), Policy: policy, Reservation: time.Minute})
		roles := []cluster.NodeRole{cluster.Compute}
		for node, memory := range map[string]int64{"a": 1 << 20, "b": 1 << 20, "small": 1500, "taken": 1 << 20} {
			var reports []payload.InstanceReport
			if node == "taken" { // placed by an earlier scheduler
				reports = append(reports, payload.InstanceReport{Instance: "old", Tenant: "red", State: cluster.Active, Spread: "web/1"})
			}
			c.Connected(node, roles)
			c.Inventory(node, cluster.NodeReady, payload.NodeStatus{
				Roles: roles, Kinds: []cluster.Kind{cluster.KindContainer}, Capacity: cluster.Resources{CPU: 64 * cluster.VCPU, MemoryMiB: memory},
			}, reports)
		}
		each := cluster.Resources{CPU: 1, MemoryMiB: c.config.Overcommit.Of(cluster.Resources{MemoryMiB: 1000}).MemoryMiB}
		got := map[string]int{}
		for n := range 9 {
			decision, failure := c.Place(payload.PlacementRequest{
				Instance: fmt.Sprint(n), Tenant: "red", Kind: cluster.KindContainer, Role: cluster.Compute, Resources: each, Peers: "web/1",
			}, time.Time{}.Add(time.Hour))
			if failure != nil {
				t.Fatalf("%s: %s", policy.Name(), failure.Reason)
			}
			got[decision.Node]++
		}
		if want := map[string]int{"a": 3, "b": 3, "small": 1, "taken": 2}; !maps.Equal(got, want) {
			t.Errorf("%s places %v, want %v", policy.Name(), got, want)
		}
	}
}
