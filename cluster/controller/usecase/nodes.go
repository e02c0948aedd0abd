package usecase

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Nodes lists all nodes that ever joined, also those that are missing, in order of ids.
func (c *Controller) Nodes(ctx context.Context) (list []cluster.Node, err error) {
	return read(ctx, c, func(r store.Reader) ([]cluster.Node, error) {
		for node := range state.Nodes.All(r) {
			list = append(list, c.counted(r, node))
		}
		return list, nil
	})
}

// Node looks a node up by id or host name.
func (c *Controller) Node(ctx context.Context, ref string) (cluster.Node, error) {
	return read(ctx, c, func(r store.Reader) (cluster.Node, error) {
		node, err := findNode(r, ref)
		return c.counted(r, node), err
	})
}

// findNode reads the node's row by its id, which protects it in a transaction, and refuses what has
// none of the tags.
func findNode(r store.Reader, ref string, match ...Tag) (cluster.Node, error) {
	node, err := state.Nodes.Get(r, ref)
	if err != nil {
		id, err := nodeCalled(r, strings.TrimSuffix(ref, "."))
		if err != nil {
			return node, err
		}
		if node, err = state.Nodes.Get(r, id); err != nil {
			return node, state.NoSuch("node", ref)
		}
	}
	return node, CheckMatch("node", ref, node, match)
}

// nodeCalled is the id of the node that a host name means; a whole one goes before a short one.
func nodeCalled(r store.Reader, ref string) (string, error) {
	var found, shortened []cluster.Node
	for node := range state.Nodes.By(r, state.ByName, state.ShortHost(ref)) {
		switch {
		case strings.EqualFold(ref, node.Hostname):
			found = append(found, node)
		case cluster.IsHost(ref, node.Hostname):
			shortened = append(shortened, node)
		}
	}
	if len(found) == 0 {
		found = shortened
	}
	switch len(found) {
	case 0:
		return "", state.NoSuch("node", ref)
	case 1:
		return found[0].ID, nil
	}
	var names []string
	for _, node := range found {
		names = append(names, node.Hostname+" ("+node.ID+")")
	}
	return "", fmt.Errorf("node %q: %w: the name is ambiguous: %s; use the full name or the id", ref, cluster.ErrConflict, strings.Join(names, ", "))
}

// counted adds what is not stored: the counts, and when the node was last heard of.
func (c *Controller) counted(r store.Reader, node cluster.Node) cluster.Node {
	node.Instances, node.Running, node.Allocated = 0, 0, cluster.Resources{}
	for instance := range state.Instances.By(r, state.ByNode, node.ID) {
		node.Allocated = node.Allocated.Add(instance.Resources())
		if instance.IsCNCI() {
			continue
		}
		node.Instances++
		if instance.State == cluster.Active {
			node.Running++
		}
	}
	node.Staying, node.Limit = nil, c.overcommit.Of(node.Capacity)
	if node.Evacuated {
		node.Staying, node.Remaining = c.staying(r, node)
	}
	if sample, _ := c.samples.node(node.ID); sample.Time.After(node.Seen) {
		node.Seen = sample.Time
	}
	return node
}

// uncounted removes what counted has added.
func uncounted(node cluster.Node) cluster.Node {
	node.Instances, node.Running, node.Allocated = 0, 0, cluster.Resources{}
	node.Staying, node.Limit, node.Seen = nil, cluster.Resources{}, time.Time{}
	node.Remaining = cluster.Remaining{}
	return node
}

// NodeStatistics is the latest sample of a node; false when there is none.
func (c *Controller) NodeStatistics(node string) (cluster.NodeStatistics, bool) {
	return c.samples.node(node)
}
