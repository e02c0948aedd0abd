package reconciler

import (
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// newDelete returns a Delete that lets the node remove only volumes that are still the instance's
// and hold no data there. One that was detached may have been written by another instance, and so
// may a shared one until the node carries the command out.
func newDelete(view store.Reader, node, instance string, generation uint64, keep retention) payload.Delete {
	command := payload.Delete{Instance: instance, Generation: generation, Listed: true, Disposal: keep.ofInstance(view, node, instance)}
	for v := range state.Volumes.By(view, state.ByInstance, instance) {
		if v.CephFiles() {
			continue // an earlier node may have written to it unreported
		}
		if i, _ := state.PeekInstance(view, instance); v.Shared() && i.Node != node {
			continue // the instance's next node may be creating it
		}
		if elsewhere := !v.Shared() && v.Node != "" && node != "" && v.Node != node; !v.Place.Shared && (!v.Made && v.Restoring == "" || elsewhere) {
			command.Unused = append(command.Unused, v.ID)
		}
	}
	return command
}
