package specform

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Lists of checkboxes. A browser sends only the ticked names, so a hidden field with offeredPrefix
// lists all that have a checkbox.
const (
	secretsField  = "secret"
	groupsField   = "security-group"
	offeredPrefix = "offered-"
)

// ticked returns a copy of names without those whose checkbox is cleared, and with the ticked ones.
// It stops at one more than most, which the API refuses.
func (r *reader) ticked(field string, names []string, most int) []string {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains(r.typed[offeredPrefix+field], name) && !slices.Contains(r.typed[field], name)
	})
	for _, name := range r.typed[field] {
		if !slices.Contains(names, name) && len(names) <= most {
			names = append(names, name)
		}
	}
	return names
}

func (r *reader) securityGroups(w *api.CreateWorkload) {
	w.SecurityGroups = r.ticked(groupsField, w.SecurityGroups, cluster.MaxInstanceSecurityGroups)
}

// mergeNames applies the changes from base to mine to a copy of theirs.
func mergeNames(base, mine, theirs []string) []string {
	return slices.DeleteFunc(terminal.Unique(slices.Concat(theirs, mine)), func(name string) bool {
		return slices.Contains(base, name) && !(slices.Contains(mine, name) && slices.Contains(theirs, name))
	})
}
