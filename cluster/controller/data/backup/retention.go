package backup

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/internal/sorting"
)

const (
	maxKept = 10_000 // by one rule
	day     = 24 * time.Hour
)

// rule keeps the newest backup of each of the last count periods that have one.
type rule struct {
	name   string
	count  int
	length time.Duration // of the longest period
	// period returns a key for the period that contains a time; nil makes each backup its own
	// period
	period func(time.Time) int
}

func rulesOf(keep cluster.Retention) []rule {
	return []rule{
		{"last", keep.Last, 0, nil},
		{"hourly", keep.Hourly, time.Hour, func(t time.Time) int { return (t.Year()*366+t.YearDay())*24 + t.Hour() }},
		{"daily", keep.Daily, day, func(t time.Time) int { return t.Year()*366 + t.YearDay() }},
		{"weekly", keep.Weekly, 7 * day, func(t time.Time) int { year, week := t.ISOWeek(); return year*53 + week }},
		{"monthly", keep.Monthly, 31 * day, func(t time.Time) int { return t.Year()*12 + int(t.Month()) }},
		{"yearly", keep.Yearly, 366 * day, time.Time.Year},
	}
}

// Kept reports which backups of a series a policy keeps, as `restic forget` would. times are sorted
// newest first, and the newest is always kept. An empty zone is UTC.
func Kept(keep cluster.Retention, zone string, times []time.Time) []bool {
	location, err := time.LoadLocation(zone)
	if err != nil || keep == (cluster.Retention{}) {
		return slices.Repeat([]bool{true}, len(times))
	}
	return keptIn(keep, location, times)
}

func keptIn(keep cluster.Retention, zone *time.Location, times []time.Time) []bool {
	kept := make([]bool, len(times))
	for _, rule := range rulesOf(keep) {
		for n := 0; n < len(times) && rule.count > 0; n++ {
			if n == 0 || rule.period == nil || rule.period(times[n].In(zone)) != rule.period(times[n-1].In(zone)) {
				kept[n] = true
				rule.count--
			}
		}
	}
	return kept
}

// outlived reports whether the longest period of a policy, and at least a day, has passed. It is
// always false for a policy without periods.
func outlived(keep cluster.Retention, passed time.Duration) bool {
	var hours float64 // a Duration cannot hold 10,000 years
	for _, rule := range rulesOf(keep) {
		hours = max(hours, float64(rule.count)*rule.length.Hours())
	}
	return hours > 0 && passed.Hours() >= max(hours, 24)
}

// Exemption says why a backup does not expire, whatever the policy; empty if it may.
func Exemption(b cluster.Backup, now time.Time) string {
	var lost []string
	for _, p := range b.Parts {
		if len(b.Lost) > 0 && slices.Contains(b.Lost, b.Subject.LineageOf(p)) {
			lost = append(lost, subject.PartName(p))
		}
	}
	switch until := b.Undeleted.Add(Week); {
	case b.State != cluster.CopyReady:
	case len(lost) > 0:
		return "it does not expire, because it is the last backup of lost data: " + strings.Join(lost, ", ")
	case now.Before(until):
		return "it was undeleted, so it does not expire before " + until.UTC().Format("2006-01-02 15:04 MST")
	}
	return ""
}

// ready returns the backups that can be restored, newest first.
func (s situation) ready() []cluster.Backup {
	ready := s.where(func(b cluster.Backup) bool { return b.State == cluster.CopyReady })
	sorting.Sort(ready, newestFirst)
	return ready
}

func timesOf(backups []cluster.Backup) []time.Time {
	times := make([]time.Time, len(backups))
	for n, b := range backups {
		times[n] = b.Taken
	}
	return times
}

// markLost returns the backups whose field Lost must change. A mark outlasts the lost volume or
// instance, and is removed only when the data is back.
func (s situation) markLost() (changed []cluster.Backup) {
	ready, data, last := s.ready(), s.census(), map[string]lineages{}
	for _, series := range data.seriesOf(ready) {
		if newest := series.backups[0].ID; data.alive(series.of) {
			last[newest] = append(last[newest], series.of.where(func(lineage string) bool { return data[lineage].lost })...)
		}
	}
	for _, b := range ready {
		lost := append(last[b.ID], b.Lost...).where(func(lineage string) bool { return !data[lineage].intact })
		slices.Sort(lost)
		if lost = slices.Compact(lost); !slices.Equal([]string(lost), b.Lost) {
			b.Lost = lost
			changed = append(changed, b)
		}
	}
	return changed
}

// retain returns the next step of retention. Backups that no series keeps expire, oldest first. The
// newest of a series records when its data was first found deleted.
func (s situation) retain() step {
	if changed := s.markLost(); len(changed) > 0 {
		return step{put: s.limit(changed)}
	}
	r := s.repository
	zone, err := time.LoadLocation(r.TimeZone)
	if err != nil || r.Keep == (cluster.Retention{}) || !s.mayDelete() {
		return step{}
	}
	// Skip backups dated in the future, so that they cannot displace later ones.
	ready := slices.DeleteFunc(s.ready(), func(b cluster.Backup) bool { return b.Taken.After(s.now) })
	data, kept, orphaned := s.census(), map[string]bool{}, map[string]map[string]time.Time{}
	for key, series := range data.seriesOf(ready) {
		if newest := series.backups[0]; !data.alive(series.of) {
			since := cmp.Or(newest.Orphaned[key], s.now)
			if orphaned[newest.ID] == nil {
				orphaned[newest.ID] = map[string]time.Time{}
			}
			if orphaned[newest.ID][key] = since; outlived(r.Keep, s.now.Sub(since)) {
				continue
			}
		}
		// The policy also applies to the scheduled backups alone, so that requested runs cannot
		// displace them.
		scheduled := slices.DeleteFunc(slices.Clone(series.backups), func(b cluster.Backup) bool { return r.Schedule == "" || !b.Scheduled })
		for _, group := range [][]cluster.Backup{series.backups, scheduled} {
			for n, keep := range keptIn(r.Keep, zone, timesOf(group)) {
				kept[group[n].ID] = kept[group[n].ID] || keep
			}
		}
	}
	var expired, changed []cluster.Backup
	for _, b := range slices.Backward(ready) {
		if !kept[b.ID] && !s.restored[b.ID] && Exemption(b, s.now) == "" {
			expired = append(expired, b)
		} else if !maps.EqualFunc(b.Orphaned, orphaned[b.ID], time.Time.Equal) {
			b.Orphaned = orphaned[b.ID]
			changed = append(changed, b)
		}
	}
	if len(expired) > 0 {
		return step{expire: s.limit(expired)}
	}
	return step{put: s.limit(changed)}
}

// mayDelete reports whether the loop may expire and erase backups. With damage, an old backup may
// be the only intact one. Without an index, rows may be stale.
func (s situation) mayDelete() bool {
	r := s.repository
	return r.Parent == "" && !r.ReadOnly && r.Damage == "" && !r.Indexed.IsZero()
}

// tidy returns the next step of retention between runs, or the time of the next one.
func (s situation) tidy() step {
	if changed := s.markLost(); len(changed) > 0 || !s.mayDelete() {
		return step{put: s.limit(changed)}
	}
	due, next := Erasable(s.repository, s.backups, s.now)
	return step{erase: s.limit(due), at: next}
}
