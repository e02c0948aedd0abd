package bat

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Nodes lists the nodes with a role; empty is any.
func (t *T) Nodes(ctx context.Context, role cluster.NodeRole) []api.Node {
	nodes, err := t.Cluster.Operator.Nodes(ctx, string(role))
	t.Need(err, "list nodes")
	return nodes
}

// ReadyNode is one that can take instances.
func (t *T) ReadyNode(ctx context.Context) api.Node {
	nodes := t.Nodes(ctx, cluster.Compute)
	i := slices.IndexFunc(nodes, func(n api.Node) bool { return n.State == cluster.NodeReady })
	if i < 0 {
		t.Fatalf("no compute node is ready")
	}
	return nodes[i]
}

// Kinds says which kinds of instances the cluster's nodes run.
func (t *T) Kinds(ctx context.Context) []cluster.Kind {
	var kinds []cluster.Kind
	for _, node := range t.Nodes(ctx, cluster.Compute) {
		kinds = append(kinds, node.Kinds...)
	}
	if t.Cluster.machineImage == "" {
		kinds = slices.DeleteFunc(kinds, func(k cluster.Kind) bool { return k == cluster.KindVM })
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// needKind skips the test where no node runs instances of its kind. Containers are needed by all
// tests.
func (t *T) needKind(ctx context.Context) {
	if t.Kind == cluster.KindContainer {
		return
	}
	if !slices.Contains(t.Kinds(ctx), t.Kind) {
		t.Skipf("no node runs instances of kind %s, or there is no workload %s, whose image the tests of virtual machines use", t.Kind, tinyWorkload)
	}
}

// NeedNodes returns the ready nodes that take both instances and CNCIs. The test is skipped if
// there are fewer than wanted.
func (t *T) NeedNodes(ctx context.Context, wanted int) []api.Node {
	usable := slices.DeleteFunc(t.Nodes(ctx, ""), func(n api.Node) bool { return n.State != cluster.NodeReady || len(n.Roles) < 2 })
	if len(usable) < wanted {
		t.Skipf("%d nodes are ready, and this needs %d: `singlevm setup --nodes 3` makes them", len(usable), wanted)
	}
	return usable
}

// NodeIn waits until a node is in a state.
func (t *T) NodeIn(ctx context.Context, node string, wanted cluster.NodeState, limit time.Duration) {
	t.Until(ctx, limit, fmt.Sprintf("node %s is %s", node, wanted), func(ctx context.Context) (bool, string) {
		now, err := t.Cluster.Operator.Node(ctx, node)
		if err != nil {
			return false, err.Error()
		}
		return now.State == wanted, string(now.State)
	})
}

// RestoreAtEnd restores a node when the test ends, and waits until it is ready.
func (t *T) RestoreAtEnd(node string) {
	if t.Cluster.Ciao == "" {
		t.Skipf("there is no ciao program beside this one or on PATH, and without it nothing would restore the node")
	}
	t.Cleanup(func(ctx context.Context) {
		if said := t.Ciao(ctx, "", "restore", node); said.Code != 0 {
			t.Errorf("ciao restore %s ended with %d: %s", node, said.Code, said.Err)
		}
		t.NodeIn(ctx, node, cluster.NodeReady, time.Minute)
	})
}
