package reconciler

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// maxStrays is how many stray volumes a node is told to delete at a time, so that one transaction
// can check them.
const maxStrays = store.MaxOperations / 2

// inspectVolumes tells a node to delete volumes that have no row. A row exists before any node
// hears of the volume, and until its node has deleted it. So a volume without one was given up
// while its node was away. A restored store is the exception: it does not know volumes younger than
// its backup, which nodes keep until the store is settled. Superseded copies are strays, too,
// but never a copy with a higher token than the store's; see missed_moves.go.
func (r *Reconciler) inspectVolumes(node string, ids []string, tokens map[string]uint64) {
	var unknown []string
	var rowless bool
	for _, id := range ids {
		switch v, err := state.Volumes.Get(r.store.Latest(), id); {
		case err == nil && v.State == cluster.VolumeLost && v.Node == node:
			r.recoverVolume(id)
		case isNewer(r.store.Latest(), id, tokens[id]):
		case v.Shared() && tokens[id] > v.Converted: // package collect records its conversion
		case isStray(r.store.Latest(), node, id) && len(unknown) < maxStrays:
			unknown, rowless = append(unknown, id), rowless || err != nil
		}
	}
	if unknown == nil {
		return
	}
	r.edits = append(r.edits, edit{cost: len(unknown) + 4, apply: func(tx store.Tx) (func(), error) {
		if rowless {
			if err := distrustStore(tx, node); err != nil {
				return nil, err
			}
		}
		if state.Restored(tx) {
			return r.leaveStrays(tx, node, unknown)
		}
		for range state.Batches.All(tx) {
			// the batch may still create the rows of volumes that a node has from before a restore
			return nil, nil
		}
		strays := slices.DeleteFunc(slices.Clone(unknown), func(id string) bool { return !isStray(tx, node, id) })
		return func() { r.deleteStrays(node, strays) }, r.tellStrays(tx, node, strays)
	}})
}

// isStray reports whether a node should not have a volume: the volume has no row, or was restored
// elsewhere while the node was lost. In the second case the node's copy may be newer, so only a
// node with a trash deletes it. Until a move has ended, both its nodes keep their copies.
func isStray(r store.Reader, node, id string) bool {
	if inTransit(r, id, node) {
		return false
	}
	v, err := state.Volumes.Get(r, id)
	if err != nil {
		return cluster.ValidID(id)
	}
	return superseded(v, node) && state.NodeHas(r, node, cluster.FeatureUndelete) || leftByFailover(r, v, node)
}

// leftByFailover reports whether a node's copy of an ephemeral volume is obsolete, because a
// failover creates the volume anew. A later failover to that node must not find the old files.
func leftByFailover(r store.Reader, v cluster.Volume, node string) bool {
	if !state.Scratch(v) || v.Node == node || v.Restoring != "" {
		return false
	}
	i, _ := state.PeekInstance(r, v.Instance)
	return i.Node != node && (i.Spec.Restart == cluster.RestartAnyNode || state.HasCephFiles(r, i.ID))
}

func superseded(v cluster.Volume, node string) bool {
	return v.Made && (!v.Shared() || v.Converted > 0) && !v.Ephemeral && v.Node != node
}

// leaveStrays records once that a node keeps volumes that a restored store does not know.
func (r *Reconciler) leaveStrays(tx store.Tx, node string, ids []string) (func(), error) {
	// Two inventories of one node may share a transaction, and a transaction may be repeated.
	if r.keepers[node] || r.announced[node] == tx {
		return nil, nil
	}
	r.announced[node] = tx
	kept := func() {
		r.keepers[node] = true
		delete(r.announced, node)
		r.log.Warn("a node keeps volumes that the restored store does not know", slog.String("node", node), slog.Any("volumes", ids))
	}
	return kept, state.PutEvent(tx, cluster.Event{Severity: cluster.Warning, Node: node, Reason: "Unknown",
		Message: fmt.Sprintf("Node %s has volumes that the restored store does not know; they are kept until `ciao store settle`: %s.",
			node, nameVolumes(ids, "the controller's log"))})
}

// nameVolumes lists the first few ids for an event, and says which log has the rest.
func nameVolumes(ids []string, log string) string {
	const named = 4
	if len(ids) > named {
		return strings.Join(ids[:named], ", ") + " and others, which " + log + " names"
	}
	return strings.Join(ids, ", ")
}

// tellStrays records an event about strays, once. Because that writes a row, the transaction fails
// if another controller creates a volume's row at the same time.
func (r *Reconciler) tellStrays(tx store.Tx, node string, ids []string) error {
	told := r.node(node).strays
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return told[id] })
	if len(ids) == 0 {
		return nil
	}
	list, what := nameVolumes(ids, "its log"), "an unknown volume, and is told to delete it"
	if len(ids) > 1 {
		what = fmt.Sprintf("%d unknown volumes, and is told to delete them", len(ids))
	}
	return state.PutEvent(tx, cluster.Event{Severity: cluster.Warning, Node: node, Reason: "StrayVolumes", Message: fmt.Sprintf("Node %s has %s: %s.", node, what, list)})
}

func (r *Reconciler) deleteStrays(node string, ids []string) {
	known := r.node(node)
	if known.strays == nil || len(known.strays) > maxStrays {
		known.strays = map[string]bool{}
	}
	for _, id := range ids {
		if !known.strays[id] {
			r.meter.Count(func(n *state.Counters) { n.StrayVolumes++ })
		}
		known.strays[id] = true
		r.order(ssntp.Volume, node, r.keep.strayOrder(r.store.Latest(), node, id))
	}
	if len(ids) == maxStrays {
		r.inspectAgain(node)
	}
}

// inspectAgain asks a node again soon for what it has.
func (r *Reconciler) inspectAgain(node string) {
	r.deadlines.advance(subject{ofStrays, node}, time.Now().Add(r.timing.Answer))
}

// strayReport logs what became of a stray volume. If an unknown instance still has the volume, the
// node is told again later.
func (r *Reconciler) strayReport(node string, report payload.VolumeReport) {
	if report.Was != nil && report.Was.Storage == cluster.StorageCeph {
		r.cephStrayReport(node, report)
		return
	}
	if report.Kept != "" {
		r.edits = append(r.edits, edit{cost: 4, apply: func(tx store.Tx) (func(), error) { return nil, r.keep.recordStray(tx, node, report) }})
	}
	level, what := slog.LevelInfo, "a node has deleted an unknown volume"
	switch report.State {
	case cluster.VolumeAttached:
		r.inspectAgain(node)
		return
	case cluster.VolumeFailed:
		level, what = slog.LevelWarn, "a node cannot delete an unknown volume; retrying"
	}
	r.log.Log(context.Background(), level, what,
		slog.String("node", node), slog.String("volume", state.Clip(report.Volume)), slog.String("reason", state.Clip(report.Reason)))
}
