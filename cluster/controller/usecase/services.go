package usecase

import (
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// serviceSource reports a service as changed when rows of another table change that its status is
// derived from, such as its instances.
func serviceSource[T any](table *store.Table[T], serviceOf func(T) string) source {
	return source{ChangeKind(state.Services.Any.Kind()), table, func(c *Controller, commit store.Commit, scope string) (changes []Change) {
		ids := map[string]bool{}
		for row := range table.Changes(commit) {
			ids[serviceOf(row.Old)], ids[serviceOf(row.New)] = true, true
		}
		delete(ids, "")
		for row := range state.Services.Changes(commit) {
			delete(ids, row.Key) // its own source reports it
		}
		for _, id := range slices.Sorted(maps.Keys(ids)) {
			if s, err := state.Services.Find(c.store.Latest(), scope, id); err == nil {
				changes = append(changes, Change{ID: id, Object: s})
			}
		}
		return changes
	}}
}
