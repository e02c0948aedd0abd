package recoverytest

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// targetsOf returns the ids that a rollback of a volume or an instance must cover.
func (o *oracle) targetsOf(id string) []string {
	ids := []string{id}
	for _, m := range state.MountsOf(o.store.Latest(), id) {
		if !m.Place.ReadOnly {
			ids = append(ids, m.Volume.ID)
		}
	}
	return ids
}

func (o *oracle) holdersAmong(ids []string) []holder {
	return slices.DeleteFunc(o.holders(), func(h holder) bool { return !slices.Contains(ids, h.id) })
}

// candidates lists the copies that latest may stand for: backups, and the snapshots that the user
// has taken, if they are on the node of the data.
func (o *oracle) candidates(data []holder) []*dataCopy {
	return slices.DeleteFunc(slices.Clone(o.copies), func(c *dataCopy) bool {
		s := state.Snapshots.Peek(o.store.Latest(), c.id)
		if s == nil {
			return !o.isListed(c)
		}
		return s.State != cluster.CopyReady || s.Restore != "" || slices.ContainsFunc(data, func(h holder) bool { return h.node != s.Node })
	})
}

// newest returns the data that has any copy, and the newest copy that holds all of that.
func (o *oracle) newest(data []holder, backupsOnly bool) (copied []holder, newest *dataCopy) {
	all := slices.DeleteFunc(o.candidates(data), func(c *dataCopy) bool { return backupsOnly && c.kind != "backup" })
	for _, h := range data {
		if slices.ContainsFunc(all, func(c *dataCopy) bool { return c.holds(h.line) }) {
			copied = append(copied, h)
		}
	}
	for _, c := range all {
		complete := len(copied) > 0 && !slices.ContainsFunc(copied, func(h holder) bool { return !c.holds(h.line) })
		if complete && (newest == nil || c.taken.After(newest.taken)) {
			newest = c
		}
	}
	return copied, newest
}

// expectRollback returns the check of a rollback that is about to begin. from is nil for latest.
func (o *oracle) expectRollback(id string, from *dataCopy) (check func()) {
	defer o.lock()()
	targets := o.targetsOf(id)
	data := o.holdersAmong(targets)
	for _, m := range state.MountsOf(o.store.Latest(), id) {
		d := o.content[m.Volume.ID]
		if _, lost := o.lost[d.line]; lost || d.line == 0 { // even if it is read-only, it has no data to change
			targets = append(targets, m.Volume.ID)
		}
	}
	if from != nil {
		return func() {
			o.checkOnly(targets)
			for _, h := range data {
				if from.holds(h.line) && !o.gotBack(h, from) {
					o.fail(oneInstant, "%s is not restored, although %v holds its data", h.name, from)
				}
			}
		}
	}
	copied, newest := o.newest(data, false)
	if len(copied) == 1 && state.Volumes.Has(o.store.Latest(), id) && o.lost[copied[0].line].node != "" {
		_, newest = o.newest(o.companions(copied[0]), true)
	}
	return func() {
		o.checkOnly(targets)
		for _, h := range copied {
			o.checkLatest(h, newest)
		}
	}
}

// expectRecovery returns the check of `evacuate --lost --restore`, which is about to begin. The
// check takes what the command has reported as not restored.
func (o *oracle) expectRecovery(lost []holder) (check func(unrestored string)) {
	defer o.lock()()
	var targets []string
	newest := map[holder]*dataCopy{}
	for _, h := range o.holders() {
		if _, is := o.lost[h.line]; is { // data of other lost nodes may belong to the same instant
			targets = append(targets, o.targetsOf(h.id)...)
		}
	}
	for _, h := range lost {
		if o.awaitsRestore(h.line) && o.expected[h.name] == h.line {
			_, newest[h] = o.newest(o.companions(h), true)
		}
	}
	return func(unrestored string) {
		o.checkOnly(targets)
		for h, c := range newest {
			if o.restored[h.id] != nil || unrestored == "" {
				o.checkLatest(h, c)
			}
		}
	}
}

// companions returns the data that may have to be from the same instant as h, including h.
func (o *oracle) companions(h holder) []holder {
	return slices.DeleteFunc(o.holders(), func(other holder) bool {
		return slices.Contains(databaseHolders, other.name) != slices.Contains(databaseHolders, h.name)
	})
}

// delegate records that the controller chooses the copies for the lost ones among some holders.
func (o *oracle) delegate(ids []string) {
	defer o.lock()()
	for _, h := range o.holdersAmong(ids) {
		if _, lost := o.lost[h.line]; lost && o.backedUp(h.line) {
			o.recovered[h.id] = recovered{last: h.version}
		}
	}
}

// gotBack reports whether this step has restored a holder's data from a copy, possibly into the
// volume that covers it now.
func (o *oracle) gotBack(h holder, from *dataCopy) bool {
	return slices.ContainsFunc(o.targetsOf(h.id), func(id string) bool {
		return cmp.Or(o.restored[id], o.restored[h.id]) == from && o.content[id].line == h.line
	})
}

// checkLatest requires that a holder was restored with its own data, from a copy that is no older
// than newest. A nil newest accepts any copy.
func (o *oracle) checkLatest(h holder, newest *dataCopy) {
	for _, from := range o.restored {
		if from != nil && o.gotBack(h, from) && (newest == nil || !from.taken.Before(newest.taken)) {
			return
		}
	}
	o.fail(oneInstant, "%s is restored from %v, and the newest complete copy of data %d is %v", h.name, o.restored[h.id], h.line, newest)
}

func (o *oracle) checkOnly(targets []string) {
	for id := range o.restored {
		if !slices.Contains(targets, id) {
			o.fail(oneInstant, "the restore has also changed %s", o.nameOf(id))
		}
	}
}

// beginStep forgets what concerns only the previous step.
func (o *oracle) beginStep() {
	o.restored = map[string]*dataCopy{}
	maps.DeleteFunc(o.recovered, func(_ string, r recovered) bool { return r.from == nil })
}
