package state

import (
	"iter"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// StartsFirst reports whether an instance leaves an evacuated node by being replaced. The
// reconciler leaves such an instance to package drain while it is active.
func StartsFirst(i cluster.Instance) bool {
	return i.Spec.Drain == cluster.StartFirst && i.Service == "" && i.Desired == cluster.WantActive && i.Replaces == "" && !i.Retired
}

// Leaving reports whether instances must leave a node. That begins only when the node takes nothing
// new, because they could be placed on it again before.
func Leaving(n cluster.Node) bool { return n.Evacuated && n.State == cluster.NodeMaintenance }

// Successor is the replacement that is to take over from an instance; false if there is none.
func Successor(r store.Reader, i cluster.Instance) (cluster.Instance, bool) {
	if i.Replacement == "" {
		return cluster.Instance{}, false
	}
	next, err := Instances.Get(r, i.Replacement)
	return next, err == nil && next.Desired == cluster.WantActive && next.Replaces == i.ID
}

// InReplacement yields the replacements that have not taken over yet, and the retired originals.
func InReplacement(r store.Reader) iter.Seq[cluster.Instance] {
	return flagged(r, Instances.Table, inReplacement)
}

// EvacuatedNodes yields the nodes that an operator wants empty.
func EvacuatedNodes(r store.Reader) iter.Seq[cluster.Node] { return flagged(r, Nodes, evacuated) }

var (
	inReplacement = flag("in-replacement", func(i cluster.Instance) bool { return i.Service == "" && (i.Replaces != "" || i.Retired) })
	evacuated     = flag("evacuated", func(n cluster.Node) bool { return n.Evacuated })
)

// flag is an index of the rows for which a condition holds.
func flag[T any](name string, matches func(T) bool) store.Index[T] {
	return index(name, func(row T) string {
		if matches(row) {
			return name
		}
		return ""
	})
}

func flagged[T any](r store.Reader, t *store.Table[T], flag store.Index[T]) iter.Seq[T] {
	return t.By(r, flag.Name, flag.Name)
}
