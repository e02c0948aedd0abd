package bat

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Nodes lists the nodes with a role; empty is any. Of the compute nodes, it lists only those that
// can run the tests' images.
func (t *T) Nodes(ctx context.Context, role cluster.NodeRole) []api.Node {
	nodes, err := t.Cluster.Operator.Nodes(ctx, string(role))
	t.Need(err, "list nodes")
	if role == cluster.Compute {
		return slices.DeleteFunc(nodes, t.cannotUse)
	}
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
	if t.Cluster.tiny.name == "" || t.Cluster.emulated(EmulatedWithoutKVM) {
		kinds = slices.DeleteFunc(kinds, func(k cluster.Kind) bool { return k == cluster.KindVM })
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// NeedKind skips the test unless the cluster can start instances of a kind. All tests need
// containers, so their absence is a failure.
func (t *T) NeedKind(ctx context.Context, kind cluster.Kind) {
	if kind == cluster.KindContainer {
		return
	}
	if !slices.ContainsFunc(t.Nodes(ctx, cluster.Compute), func(n api.Node) bool { return slices.Contains(n.Kinds, kind) }) {
		t.Skipf("no node runs instances of kind %s", kind)
	}
	if kind == cluster.KindVM && t.Cluster.emulated(EmulatedWithoutKVM) {
		t.Skipf("a node is an emulated machine without KVM, so its VMs would be emulated twice")
	}
	if tiny := t.Cluster.tiny; kind == cluster.KindVM && tiny.name == "" {
		t.Skipf("there is no VM image: %v", tiny.problem)
	}
}

// NeedNodes returns the ready nodes that take both instances and CNCIs. The test is skipped if
// there are fewer than wanted.
func (t *T) NeedNodes(ctx context.Context, wanted int) []api.Node {
	usable := slices.DeleteFunc(t.Nodes(ctx, ""), func(n api.Node) bool { return n.State != cluster.NodeReady || len(n.Roles) < 2 || t.cannotUse(n) })
	if len(usable) < wanted {
		t.Skipf("it needs %d ready nodes, and the cluster has %d", wanted, len(usable))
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

// UncordonAtEnd uncordons a node when the test ends, and waits until it is ready.
func (t *T) UncordonAtEnd(node string) {
	t.mustBeMarked()
	if t.Cluster.Ciao == "" {
		t.Skipf("ciao is neither next to this program nor on PATH, so the node could not be uncordoned")
	}
	t.Cleanup(func(ctx context.Context) {
		if said := t.Ciao(ctx, "", "uncordon", node); said.Code != 0 {
			t.Errorf("ciao uncordon %s ended with %d: %s", node, said.Code, said.Err)
		}
		t.NodeIn(ctx, node, cluster.NodeReady, time.Minute)
	})
}

// DisruptedNodes describes each node that is evacuated or has a simulated fault, with the command
// that uncordons it. A killed run leaves such nodes, but so does an operator, so they are kept.
func (c *Cluster) DisruptedNodes(ctx context.Context) []string {
	lines := c.faults(ctx)
	for _, node := range c.nodes {
		if node.Evacuated {
			lines = append(lines, fmt.Sprintf("node %s is evacuated; to undo that, run `ciao uncordon %s`", node.Hostname, node.ID))
		}
	}
	return lines
}
