package state

import (
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var unfinishedMoves = flag("unfinished", func(m cluster.Move) bool { return !m.Phase.Ended() })

// Moves stay for a while after they have ended, so that clients see the result.
var Moves = own(Noun[cluster.Move]{
	Table:   "moves",
	Word:    "move",
	Meta:    func(m cluster.Move) Meta { return Meta{ID: m.ID, Tenant: m.Tenant, Managed: true} },
	Bound:   Bound{Rows: 10_000, Bytes: 16 << 20},
	Cascade: DeleteWithTenant,
	Indexes: []store.Index[cluster.Move]{
		unfinishedMoves,
		{Name: ByOriginal, Keys: func(m cluster.Move) []string { return slices.Concat(m.Instances, m.Volumes, m.Snapshots) }},
	},
})

// UnfinishedMoves yields the moves that have not ended.
func UnfinishedMoves(r store.Reader) iter.Seq[cluster.Move] {
	return flagged(r, Moves.Table, unfinishedMoves)
}

// MoveOf returns the unfinished move of an instance, a volume or a snapshot. Like peek, it adds no
// operation to a transaction.
func MoveOf(r store.Reader, id string) (cluster.Move, bool) {
	if Moves.Len(r) > 0 {
		for m := range Moves.By(r, ByOriginal, id) {
			if !m.Phase.Ended() {
				return m, true
			}
		}
	}
	return cluster.Move{}, false
}

// SetStorage records the outcome of the conversion with the given token, which ran on a node.
func SetStorage(v *cluster.Volume, to cluster.Storage, node string, token uint64) {
	if v.Storage, v.Node, v.Converted = to, node, token; v.Shared() {
		v.Node = ""
	}
}
