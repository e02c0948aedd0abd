package controller

import (
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Leave takes a node out of the cluster at the wish of its own machine, a step at each call, until
// gone. While its launcher is connected, its instances move to other nodes. Once that has ended,
// the node is forgotten and its certificates are revoked. lost gives up what it still has.
//
// ErrConflict: no other node can take over, or the launcher ended before the node was empty.
func (c *Controller) Leave(ctx context.Context, id string, lost bool) (node cluster.Node, gone bool, err error) {
	node, err = c.Node(ctx, id)
	switch {
	case errors.Is(err, cluster.ErrNotFound):
		return node, true, c.revokeNode(id)
	case err != nil:
		return node, false, err
	case node.State != cluster.NodeMissing && lost:
		return node, false, nil // its launcher is ending
	case node.State != cluster.NodeMissing:
		node, err = c.EvacuateNode(ctx, id, false)
		return node, false, err
	}
	if lost {
		if node, err = c.EvacuateNode(ctx, id, true); err != nil {
			return node, false, err
		}
	}
	left, err := read(ctx, c, func(r store.Reader) (bool, error) { return occupied(r, id), nil })
	if err != nil {
		return node, false, err
	}
	if left {
		return node, false, fmt.Errorf("node %q: %w: its launcher has ended, and instances are recorded on it: start the launcher, or give them up with --force", state.NodeName(node), cluster.ErrConflict)
	}
	if err := c.DeleteNode(ctx, id); err != nil {
		return node, false, err
	}
	return node, true, c.revokeNode(id)
}
