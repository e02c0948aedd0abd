package nouns

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Deletions are the data of deleted volumes and instances.
var Deletions = Noun[api.Deletion]{
	Plural:   "deletions",
	Name:     func(d api.Deletion) string { return cmp.Or(d.Name, d.Original) },
	Tenant:   func(d api.Deletion) string { return d.Tenant },
	Order:    func(a, b api.Deletion) int { return b.Deleted.Compare(a.Deleted) },
	Columns:  "name, type, data, size, age, time left, id",
	Details:  "name, type, data, size, project, awaited, node, tenant, deleted, expires, original, id",
	Optional: "project, awaited, node",
	Values: map[string]func(api.Deletion) string{
		"data": func(d api.Deletion) string {
			return strings.Join(d.Data, ", ") + map[bool]string{true: " (from a returned node)"}[d.Returned]
		},
		"size":      func(d api.Deletion) string { return Size(d.SizeMiB << 20) },
		"age":       func(d api.Deletion) string { return Age(d.Deleted) },
		"time left": func(d api.Deletion) string { return TimeLeft(d.Expires) },
		"awaited":   func(d api.Deletion) string { return map[bool]string{true: "by its service"}[d.Awaited] },
	},
	Keys: map[string]func(api.Deletion) int64{
		"size":      func(d api.Deletion) int64 { return d.SizeMiB },
		"age":       func(d api.Deletion) int64 { return -d.Deleted.UnixNano() },
		"time left": func(d api.Deletion) int64 { return d.Expires.UnixNano() },
	},
	List:   (*client.Client).Deletions,
	Get:    (*client.Client).Deletion,
	Remove: (*client.Client).PurgeDeletion,
}

// Undos collects the deletions of a command; pass Add to client.Client.OnUndo.
type Undos struct {
	Renewed bool // the command creates all of it again, under the same names

	mu  sync.Mutex
	all []api.Undo
}

// Add adds an undo, unless it is a duplicate.
func (u *Undos) Add(undo api.Undo) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.Renewed && undo.How == api.UndoPlain {
		undo.How = api.UndoReplace
	}
	if !slices.Contains(u.all, undo) {
		u.all = append(u.all, undo)
	}
}

// Sentences returns instructions for undoing the deletions. Volumes come first, because instances
// may need them. ciao is the command prefix.
func (u *Undos) Sentences(ciao string) (lines []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, noun := range []string{"volume", "instance", "backup", "tenant", "node"} {
		for _, how := range []api.UndoMode{api.UndoPlain, api.UndoReplace, api.UndoUnsupported, api.UndoUnlikely, api.UndoPurged} {
			var names []string
			for _, undo := range u.all {
				if undo.Type == noun && undo.How == how {
					names = append(names, undo.Name)
				}
			}
			lines = append(lines, undoSentences(ciao, noun, how, names)...)
		}
	}
	return lines
}

func undoSentences(ciao, noun string, how api.UndoMode, names []string) (lines []string) {
	more := slices.Contains(names, "*")
	names = slices.DeleteFunc(names, func(name string) bool { return name == "*" })
	switch command := "to undo: " + ciao + " undelete " + noun + " " + strings.Join(names, " "); {
	case how == api.UndoPurged:
		for _, count := range names {
			lines = append(lines, fmt.Sprintf("purged the deleted data that the %s still had (deletions: %s)", noun, count))
		}
	case how == api.UndoUnsupported && (more || len(names) > 0):
		which := cmp.Or(strings.Join(names, ", "), "…")
		return []string{fmt.Sprintf("the data of %s %s cannot be undeleted, because its node runs a release that does not keep deleted data", noun, which)}
	case how == api.UndoUnlikely && (more || len(names) > 0):
		which := cmp.Or(strings.Join(names, ", "), "…")
		return []string{fmt.Sprintf("the data of %s %s probably cannot be undeleted, because its node is short of disk space", noun, which)}
	case len(names) > 0 && how == api.UndoReplace:
		lines = []string{command + " --replace"}
	case len(names) > 0:
		lines = []string{command}
	}
	if more {
		lines = append(lines, fmt.Sprintf("`%s list %ss --deleted` shows the others", ciao, noun))
	}
	return lines
}
