package usecase

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// RevokeNode locks a node out for good, as after a theft: it revokes its certificates, and the
// other nodes forget its addresses and its key. Its instances and data stay recorded. A connected
// node needs force.
func (c *Controller) RevokeNode(ctx context.Context, ref string, force bool, match ...Tag) (cluster.Node, error) {
	if c.authority == nil || c.revokedFile == "" {
		return cluster.Node{}, errNoAuthority
	}
	id, err := read(ctx, c, func(r store.Reader) (string, error) {
		n, err := findNode(r, ref, match...)
		if err != nil || n.Revoked {
			return n.ID, err
		}
		if own, err := state.Controllers.Get(r, n.ID); err == nil && own.Role != cluster.ControllerRemoved {
			return "", fmt.Errorf("node %q: %w", ref, state.Conflictf("it is a controller; run `ciao demote node` first, and if it was stolen, `ciao rotate ca --compromised` afterwards"))
		}
		if n.State != cluster.NodeMissing && !force {
			return "", fmt.Errorf("node %q: %w", ref, state.Conflictf("it is connected, and could never return; run `ciao leave` on it, or add --force if it was stolen"))
		}
		return n.ID, nil
	})
	if err == nil {
		err = c.RevokeIdentity(id)
	}
	if err != nil {
		return cluster.Node{}, err
	}
	return c.changeNode(ctx, id, nil, func(_ store.Tx, n *cluster.Node) (cluster.Event, error) {
		n.Revoked = true
		return nodeEvent(*n, cluster.Warning, "NodeRevoked", "was revoked."), nil
	})
}
