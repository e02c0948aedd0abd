package backup

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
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

// Retention applies per series. A backup belongs to the series of its instance and of each of its
// volumes, so a volume keeps its history when it moves to another instance. Service members and
// named volumes are identified by name.

func instanceSeries(i cluster.Instance) string {
	if i.Service != "" {
		return "member/" + i.Name
	}
	return "instance/" + i.ID
}

func volumeSeries(v cluster.Volume) string { return "volume/" + cmp.Or(v.Name, v.ID) }

func seriesOf(b cluster.Backup) (series []string) {
	if i := b.Subject.Instance; i != nil {
		series = append(series, instanceSeries(*i))
	}
	for _, v := range b.Subject.Volumes {
		if containsVolume(b, v.ID) {
			series = append(series, volumeSeries(v))
		}
	}
	return series
}

// retain returns the backups that retention changes, oldest first. Backups that no series keeps are
// marked as deleting. The newest of a series records when its subject was first found deleted.
func (s situation) retain() (changed []cluster.Backup) {
	r := s.repository
	zone, err := time.LoadLocation(r.TimeZone)
	// With damage, an old backup may be the only intact one. Without an index, rows may be stale.
	if err != nil || r.Keep == (cluster.Retention{}) || r.Parent != "" || r.ReadOnly || r.Damage != "" || r.Indexed.IsZero() {
		return nil
	}
	// Skip backups dated in the future, so that they cannot displace later ones.
	ready := slices.DeleteFunc(slices.Clone(s.backups), func(b cluster.Backup) bool { return b.State != cluster.CopyReady || b.Taken.After(s.now) })
	sorting.Sort(ready, func(a, b cluster.Backup) int { return cmp.Or(b.Taken.Compare(a.Taken), cmp.Compare(b.ID, a.ID)) })
	members := map[string][]int{} // indexes into ready, by series
	for n, b := range ready {
		for _, series := range seriesOf(b) {
			members[series] = append(members[series], n)
		}
	}
	alive, kept, orphaned := s.aliveSeries(), map[int]bool{}, map[int]map[string]time.Time{}
	for series, all := range members {
		if newest := all[0]; !alive[series] {
			since := cmp.Or(ready[newest].Orphaned[series], s.now)
			if orphaned[newest] == nil {
				orphaned[newest] = map[string]time.Time{}
			}
			if orphaned[newest][series] = since; outlived(r.Keep, s.now.Sub(since)) {
				continue
			}
		}
		// The policy also applies to the scheduled backups alone, so that requested runs cannot
		// displace them.
		scheduled := slices.DeleteFunc(slices.Clone(all), func(n int) bool { return r.Schedule == "" || !ready[n].Scheduled })
		for _, group := range [][]int{all, scheduled} {
			times := make([]time.Time, len(group))
			for k, n := range group {
				times[k] = ready[n].Taken
			}
			for k, keep := range keptIn(r.Keep, zone, times) {
				kept[group[k]] = kept[group[k]] || keep
			}
		}
	}
	for n, b := range slices.Backward(ready) {
		switch {
		case !kept[n] && !s.restored[b.ID]:
			b.State = cluster.CopyDeleting
		case maps.EqualFunc(b.Orphaned, orphaned[n], time.Time.Equal):
			continue
		}
		b.Orphaned = orphaned[n]
		changed = append(changed, b)
	}
	return changed
}

func (all inventory) aliveSeries() map[string]bool {
	alive := map[string]bool{}
	for _, i := range all.instances {
		alive[instanceSeries(i)], alive["instance/"+i.ID] = true, true
	}
	for _, v := range all.volumes {
		alive[volumeSeries(v)] = true
	}
	return alive
}
