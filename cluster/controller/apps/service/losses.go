package service

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// Force permits all losses of a request at once, so they are judged together: a refusal that named
// only one would get the user's consent to the others unseen.

// A loss is something that only Force permits: data is discarded, hidden, detached or taken over.
type loss struct {
	cause   cluster.Cause
	volume  string // empty for VOLUME data
	ifAt    string // if set, there is a loss only if this path exists in the instance
	refusal string
	note    string // what happens with Force
}

// lossOrder is the order in which losses are refused. Losses that fewer requests accept come first:
// a client that renews a service's own volumes answers their refusal with Force, which must not
// permit any other loss. Discards come last, because a client may reword their refusal.
var lossOrder = []cluster.Cause{cluster.CauseVolume, cluster.CauseLeftVolume, "", cluster.CauseOwnVolume, cluster.CauseHiddenData, cluster.CauseLocalData}

// judgeLosses refuses the first loss in lossOrder, and names the others. With Force it returns a
// note for each instead.
func judgeLosses(losses []loss, request Request) (notes []string, err error) {
	losses = slices.DeleteFunc(losses, func(l loss) bool { return l.ifAt != "" && slices.Contains(request.AbsentPaths, l.ifAt) })
	if len(losses) == 0 {
		return nil, nil
	}
	if request.Force {
		notes = notesOf(losses)
		return notes[:min(len(notes), cluster.MaxProblems)], nil
	}
	worst := slices.MinFunc(losses, func(a, b loss) int {
		return cmp.Or(slices.Index(lossOrder, a.cause)-slices.Index(lossOrder, b.cause), first(a.ifAt == "", b.ifAt == ""))
	})
	diagnosis := cluster.Diagnosis{Cause: worst.cause, Volume: worst.volume}
	for _, l := range losses {
		if worst.ifAt != "" && l.ifAt != "" && !slices.Contains(diagnosis.Paths, l.ifAt) {
			diagnosis.Paths = append(diagnosis.Paths, l.ifAt)
		}
	}
	refusal := worst.refusal
	if others := slices.DeleteFunc(notesOf(losses), func(note string) bool { return note == worst.note }); len(others) > 0 {
		refusal += "; with --force, also: " + ListSome(others, "; ")
	}
	return nil, cluster.Diagnose(state.Conflictf("%s", refusal), diagnosis)
}

// notesOf returns the distinct notes. Discards come first, so that no limit cuts them off.
func notesOf(losses []loss) (notes []string) {
	seen := map[string]bool{}
	for _, l := range losses {
		switch {
		case seen[l.note]:
		case l.cause == cluster.CauseLocalData:
			notes = slices.Insert(notes, 0, l.note)
		default:
			notes = append(notes, l.note)
		}
		seen[l.note] = true
	}
	return notes
}

// ListSome joins the first few items for a message, and counts the rest.
func ListSome(items []string, separator string) string {
	const most = 5
	if len(items) <= most {
		return strings.Join(items, separator)
	}
	return fmt.Sprintf("%s%sand %d more", strings.Join(items[:most], separator), separator, len(items)-most)
}

// DiscardNote tells a user who has permitted it which data outside volumes is deleted.
func DiscardNote(list string) string {
	return "this data is discarded: " + list + "; `ciao undelete instance NAME` brings back what its node keeps"
}

// discardOf returns the loss for deleting data outside volumes.
func (r *roster) discardOf(data []string) loss {
	list := ListSome(data, ", ")
	return loss{
		cause:   cluster.CauseLocalData,
		refusal: fmt.Sprintf("this data would be deleted: %s; %s, or use --force to discard it", list, r.wayToKeepData()),
		note:    DiscardNote(list),
	}
}
