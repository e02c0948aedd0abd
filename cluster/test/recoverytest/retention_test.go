package recoverytest

import (
	"time"
)

// checkBackups judges the backups that have left the list or the repository since the last call.
func (o *oracle) checkBackups(inRepository func(id string) bool) {
	for _, h := range o.holders() {
		o.alive[h.line] = time.Now()
	}
	for _, c := range o.copies {
		switch {
		case o.isListed(c):
			c.seen = time.Now()
		case c.listed && !c.deleted:
			o.note("    %v has expired", c)
			for _, d := range c.parts {
				if why := o.whyKept(c, d.line); why != "" {
					o.fail(restorable, "%v has expired, although %s data %d", c, why, d.line)
				}
			}
		}
		if c.undoable() && !inRepository(c.manifest) {
			o.fail(restorable, "%v was erased, although it was listed %v ago", c, time.Since(c.seen))
		}
	}
	for _, c := range o.copies {
		c.listed = o.isListed(c)
	}
}

func (c *dataCopy) undoable() bool { return !c.purged && time.Since(c.seen) < undoTime }

// whyKept says why a backup must stay listed for one of its lines; empty if it may expire.
func (o *oracle) whyKept(c *dataCopy, line int) string {
	laterDays := map[time.Time]bool{}
	for _, other := range o.copies {
		present := other.listed || o.isListed(other) || other.deleted && other.seen.IsZero()
		if present && other != c && other.holds(line) && !other.taken.Before(c.taken) {
			laterDays[other.taken.Truncate(day)] = true
		}
	}
	switch l := o.lost[line]; {
	case len(laterDays) == 0 && l.node != "" && l.restorable:
		return "it is the last backup of the lost"
	case laterDays[c.taken.Truncate(day)], len(laterDays) >= keptDays, time.Since(o.alive[line]) >= keptDays*day:
		return ""
	}
	return "retention keeps it for"
}
