package usecase

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// TestStoredReadyIsNotEnough has a new controller on a store in which a node is ready throughout.
func TestStoredReadyIsNotEnough(t *testing.T) {
	inWorld(t, func(w *world) {
		node := w.fake.order[0]
		w.until("the node is ready", func() bool {
			n, err := w.c.PresentNode(w.ctx, node)
			return err == nil && n.State == cluster.NodeReady
		})
		id, err := ssntp.ParseID(node)
		require.NoError(w.t, err)
		c, err := New(Config{Store: w.db})
		require.NoError(w.t, err)
		after := func(operand ssntp.Operand, want cluster.NodeState) func([]byte, error) {
			return func(body []byte, err error) {
				require.NoError(w.t, err)
				c.Receive(w.ctx, ssntp.Frame{Source: id, Operand: operand, Payload: body})
				if n, err := c.PresentNode(w.ctx, node); err != nil || n.State != want {
					w.t.Errorf("after %v the node is %s, %v; want %s", operand, n.State, err, want)
				}
			}
		}
		after(ssntp.NodeConnected, cluster.NodeMissing)(payload.Encode(payload.NodeConnected{Node: node}))
		after(ssntp.Inventory, cluster.NodeFull)(payload.Encode(payload.Inventory{State: cluster.NodeFull, Parts: 1}))
		after(ssntp.Ready, cluster.NodeReady)(payload.Encode(payload.NodeStatus{}))
		after(ssntp.NodeDisconnected, cluster.NodeMissing)(payload.Encode(payload.NodeDisconnected{Node: node}))
	})
}
