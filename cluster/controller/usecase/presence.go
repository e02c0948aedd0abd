package usecase

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// notePresence remembers which nodes have reported to this process since they connected. The
// reconciler warns of frames that cannot be read.
func (c *Controller) notePresence(f ssntp.Frame) {
	switch f.Operand {
	case ssntp.Ready, ssntp.Full, ssntp.Maintenance, ssntp.Statistics:
		c.present.Store(f.Source.String(), f.Operand == ssntp.Full)
	case ssntp.Inventory:
		if full, known := c.present.Load(f.Source.String()); !known || full.(bool) { // most are not read twice
			_ = payload.Handle(f.Payload, func(body payload.Inventory) { c.present.Store(f.Source.String(), body.State == cluster.NodeFull) })
		}
	case ssntp.NodeDisconnected:
		_ = payload.Handle(f.Payload, func(body payload.NodeDisconnected) { c.present.Delete(body.Node) })
	}
}

// PresentNode is Node for a machine that waits for its own. It is ready only by the launcher's own
// word, because the stored state outlasts a loss of power by the grace time.
func (c *Controller) PresentNode(ctx context.Context, id string) (cluster.Node, error) {
	node, err := c.Node(ctx, id)
	switch full, known := c.present.Load(id); {
	case !known:
		node.State, node.Reason = cluster.NodeMissing, "its launcher has not reported yet"
	case full.(bool) && node.State == cluster.NodeReady: // the row is about to follow
		node.State = cluster.NodeFull
	}
	return node, err
}
