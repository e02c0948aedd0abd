package client

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/wait"
)

// obeyIn is how long a node that is connected may take to do as it was told.
const obeyIn = 5 * time.Second

// AwaitMaintenance returns the node once it reports that it has entered or left maintenance, as its
// operator wants. After five seconds it returns the node as it is.
func (c *Client) AwaitMaintenance(ctx context.Context, node api.Node) api.Node {
	ctx, cancel := context.WithTimeout(ctx, obeyIn)
	defer cancel()
	for node.State != cluster.NodeMissing && node.Evacuated != (node.State == cluster.NodeMaintenance) {
		if wait.Sleep(ctx, nodePoll) != nil {
			break
		}
		if now, err := c.Node(ctx, node.ID); err == nil {
			node = now
		}
	}
	return node
}

// nodePoll is the minimum interval for polling a node.
const nodePoll = 100 * time.Millisecond

// AwaitEmpty waits until a node has only the instances that must stay, and no CNCIs. If its
// evacuation moves data, it also waits for that. It calls progress with each earlier state.
func (c *Client) AwaitEmpty(ctx context.Context, id string, progress func(api.Node)) (api.Node, error) {
	var waiting string
	for withData, began := false, time.Now(); ; {
		node, err := c.Node(ctx, id)
		// a controller that restarts is waited for
		if err != nil && ctx.Err() == nil && !passing(err) {
			return api.Node{}, err
		}
		if err == nil && withData && !node.WithData {
			return node, fmt.Errorf("%w: node %s no longer moves its data, because it was restored or evacuated in another way", cluster.ErrConflict, id)
		}
		if withData = withData || node.WithData; err == nil && emptied(node) {
			return node, nil
		}
		if err == nil {
			progress(node)
			waiting = node.Remaining.Waiting
		}
		if pausePolling(ctx, began, nodePoll) != nil {
			if waiting != "" {
				return api.Node{}, fmt.Errorf("%w: node %s is not empty yet, and waits for %s", cluster.ErrTimeout, id, waiting)
			}
			return api.Node{}, fmt.Errorf("%w: node %s is not empty yet; see `ciao list events`", cluster.ErrTimeout, id)
		}
	}
}

// emptied says whether nothing more will leave a node for now. What is allocated includes the
// cluster's own instances.
func emptied(node api.Node) bool {
	if node.Remaining.Items > 0 {
		return false
	}
	if staying := cluster.StayingInstances(node.Staying); staying > 0 {
		return node.State == cluster.NodeMaintenance && node.Instances <= staying
	}
	return node.Instances == 0 && node.VCPUsAllocated == 0 && node.MemoryMiBAllocated == 0
}
