package usecase

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// reportWait is how long SettleStore waits for nodes to reconnect.
const reportWait = 20 * time.Second

// SettleStore tells a restored store that nothing else is to be found: nodes delete what it does
// not know. It first waits for each node that is not missing to report. ErrConflict: the store is
// not a restored one, or the operator cannot have reviewed what would be deleted.
func (c *Controller) SettleStore(ctx context.Context) error {
	if err := c.store.Sync(ctx); err != nil {
		return state.Classify(err)
	}
	var awaited []string // nodes that are connected only according to the backup
	view := c.View()
	for n := range state.Nodes.All(view) {
		if n.Unreported && n.State != cluster.NodeMissing && state.Restored(view) {
			awaited = append(awaited, n.ID)
		}
	}
	reviewed := lastUnknown(view)
	waiting, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	for range c.store.Watch(waiting, store.WatchOptions{Tables: []string{state.Nodes.Name()}}) {
		if unreportedNode(c.View(), awaited) == "" {
			break
		}
	}
	return c.update(ctx, func(tx store.Tx) error {
		const remedy = "review `ciao list events --admin`, and try again"
		switch node := unreportedNode(tx, awaited); {
		case !state.Restored(tx):
			return fmt.Errorf("%w: the store has not been restored since it was last settled", cluster.ErrConflict)
		case node != "":
			return state.Conflictf("node %s has not reported since the store was restored, and may have data that settling would delete; "+
				"wait until it has reconnected or is missing, %s", node, remedy)
		case lastUnknown(tx) > reviewed:
			return state.Conflictf("a node has just reported data that settling would delete; %s", remedy)
		}
		_, err := state.Settle(tx)
		return err
	})
}

// unreportedNode names one of the nodes, given by sorted ids, that has yet to report.
func unreportedNode(r store.Reader, ids []string) string {
	for n := range state.Nodes.All(r) {
		if _, among := slices.BinarySearch(ids, n.ID); among && n.Unreported {
			return state.NodeName(n)
		}
	}
	return ""
}

// lastUnknown returns the id of the newest event about data that the store does not know.
func lastUnknown(r store.Reader) (id string) {
	for event := range state.AllEvents(r) {
		if event.Reason == "Unknown" {
			id = event.ID
		}
	}
	return id
}
