package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const undoCommand = envUndelete + "=true tofu apply"

// A stake says what deleting a resource does to data.
type stake int

const (
	noData   stake = iota
	keptData       // it can be recovered for a while
	erasedData
)

// protectData refuses to replace a resource that has data, unless its configuration allows that.
func (r *managed[M]) protectData(x *call, ref, at, refusal string) error {
	if r.stake == nil {
		return nil
	}
	switch data, err := r.stake(x, ref); {
	case errors.Is(err, cluster.ErrNotFound):
	case err != nil || data == noData:
		return err
	case !as[bool](x.config["discard_data"]):
		return problem(at, "%s, or allow the loss with `discard_data = true`", refusal)
	case x.provider.undelete:
		return problem(at, "a replacement would get back the data that it discards; unset %s", envUndelete)
	case data == erasedData:
		x.warnErased()
	}
	return nil
}

func (x *call) warnErased() {
	x.warn("has data that cannot be undeleted", "Deleting it erases an ephemeral volume, or data that the cluster will not keep.")
}

// tellUndo says how to recover the data that a request has deleted.
func (x *call) tellUndo(undo api.Undo) {
	data := undo.Type + " " + undo.Name
	r := reporter{diagnostics: x.diagnostics, subject: data, tenant: x.ActsFor()}
	switch {
	case undo.Name == "*":
	case undo.How == api.UndoPurged:
		x.warn("was deleted for good", "The deleted data that it still had was erased (deletions: %s).", undo.Name)
	case undo.How == api.UndoUnsupported, undo.How == api.UndoUnlikely:
		r.warn("probably cannot be undeleted", "Its node is short of disk space, or runs a release that does not keep deleted data.")
	default:
		r.warn("can be undeleted", "To undo its deletion, run this with the configuration that had it:\n\n  %s\n\n"+
			"If it was replaced, get its data under another name:\n\n  %s --tenant %s undelete %s --as %.59s-old", undoCommand, x.provider.ciao, x.ActsFor(), data, undo.Name)
	}
}

// kept returns the newest deletion of a volume or an instance, or of each instance of a service,
// and the older ones.
func (x *call) kept(noun, name string) (newest, older []api.Deletion, err error) {
	all, err := x.Deletions(x.ctx)
	slices.SortFunc(all, func(a, b api.Deletion) int { return b.Deleted.Compare(a.Deleted) })
	for _, d := range all {
		matches := d.Type == noun && d.Name == name
		if d.Member {
			matches = noun == "service" && strings.TrimRight(d.Name, "0123456789") == name+"-"
		}
		if !matches || d.Returned {
			continue
		}
		if slices.ContainsFunc(newest, func(newer api.Deletion) bool { return newer.Name == d.Name }) {
			older = append(older, d)
		} else {
			newest = append(newest, d)
		}
	}
	return newest, older, err
}

// announceKept says what a new resource does about deleted data of its name.
func (x *call) announceKept(noun, name string) error {
	kept, older, err := x.kept(noun, name)
	switch {
	case missing(err, "tenant"):
		return nil
	case len(kept) == 0:
	case x.provider.undelete || kept[0].Awaited:
		x.warn("gets its deleted data back", "It was deleted at %s.", kept[0].Deleted.Format(time.RFC3339))
	case !as[bool](x.config["discard_data"]):
		x.warn("starts empty", "The data of a deleted %s of this name is kept until %s. To get it back, run this in place of the apply that creates it:\n\n  %s\n\n%s",
			noun, kept[0].Expires.Format(time.RFC3339), undoCommand, x.lateUndo(kept))
	}
	if len(older) > 0 && (x.provider.undelete || !as[bool](x.config["discard_data"])) {
		x.warn("has older deleted data too", "%s takes only the newest deletion of a name, which may be empty. You can choose an older one. %s", envUndelete, x.lateUndo(older))
	}
	return err
}

// lateUndo says how a resource that has been created gets the data of deletions. It gives their
// ids, because a name means another deletion after each replacement.
func (x *call) lateUndo(deletions []api.Deletion) string {
	const most = 10
	ciao := x.provider.ciao + " --tenant " + deletions[0].Tenant
	text := "After the apply, this puts the deleted data in place of all that was written since:\n"
	for _, d := range deletions[:min(most, len(deletions))] {
		text += fmt.Sprintf("\n  # %s, deleted at %s, kept until %s\n  %s undelete %s %s --replace", d.Name, d.Deleted.Format(time.RFC3339), d.Expires.Format(time.RFC3339), ciao, d.Type, d.ID)
	}
	if len(deletions) > most {
		text += "\n\n`" + ciao + " list deletions` shows the others."
	}
	if !deletions[0].Member {
		text += "\n\nIts id may change, so then run this with the address of its block:\n\n  tofu state rm ADDRESS && " + strings.Trim(x.importCommand(), "`")
	}
	return text
}

// revive undeletes the data of a new resource if the user has asked for that. It sets x.ref if that
// brings back the resource itself.
func (x *call) revive(noun, name string) error {
	if !x.provider.undelete {
		return nil
	}
	kept, _, err := x.kept(noun, name)
	if err == nil && len(kept) == 0 && noun != "service" {
		x.warn("was created anew", "The cluster keeps no deleted data of this name.")
	}
	for _, d := range kept {
		result, err := x.UndeleteAndWait(x.ctx, d.Type, d.ID, api.Undelete{})
		if !d.Member {
			if x.ref = result.ID; len(result.Warnings) > 0 {
				x.warn("was undeleted", "%s", strings.Join(result.Warnings, "\n"))
			}
		}
		if err != nil {
			return err
		}
	}
	return err
}
