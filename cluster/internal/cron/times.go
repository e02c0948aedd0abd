package cron

import (
	"sort"
	"time"
)

// A wall time is what a clock in the schedule's zone shows, held as a time in UTC.

const (
	allHours = 1<<24 - 1
	// Every date that exists falls on every day of the week within this many years.
	searchYears = 41
)

// Next returns the first time of the schedule after t, in UTC, or the zero time if there is
// none. The times of @every count from t.
//
// A time that the clock skips comes right after the gap, and a time that the clock repeats comes
// only the first time. A schedule for every hour follows elapsed time instead: it continues through
// a repeated hour, and makes up nothing for a skipped one.
func (s Schedule) Next(t time.Time) time.Time {
	if s.every > 0 {
		return t.UTC().Truncate(time.Second).Add(s.every)
	}
	fixed := s.hours&allHours != allHours
	// Each pass looks at one period in which the zone's offset is constant.
	for from := t.UTC().Truncate(time.Second).Add(time.Second); ; {
		start, end := s.period(from)
		offset := s.offset(from)
		earliest := from.Add(offset)
		if fixed && !start.IsZero() {
			// where the clock stood when the period before ended
			left := start.Add(s.offset(start.Add(-time.Second)))
			if left.After(earliest) || from.Equal(start) {
				earliest = left
			}
		}
		wall := s.nextWall(earliest)
		if wall.IsZero() {
			return wall
		}
		next := wall.Add(-offset)
		switch {
		case next.Before(from): // it was in the gap
			return from
		case end.IsZero() || next.Before(end):
			return next
		}
		from = end
	}
}

// Latest returns the last time of the schedule that is after since and not after now, or the zero
// time. Its cost hardly depends on how many times were missed.
func (s Schedule) Latest(since, now time.Time) time.Time {
	if first := s.Next(since); first.IsZero() || first.After(now) {
		return time.Time{}
	}
	if s.every > 0 {
		first := s.Next(since)
		return first.Add(now.Sub(first).Truncate(s.every))
	}
	at := func(minutes int) time.Time { return s.Next(since.Add(time.Duration(minutes) * time.Minute)) }
	beyond := sort.Search(int(now.Sub(since)/time.Minute)+1, func(n int) bool { return at(n).After(now) })
	return at(beyond - 1)
}

func (s Schedule) offset(t time.Time) time.Duration {
	_, seconds := t.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// period returns bounds around t between which the zone's offset is constant; zero is unbounded.
func (s Schedule) period(t time.Time) (start, end time.Time) {
	start, end = t.In(s.zone).ZoneBounds()
	if !end.IsZero() && !end.After(t) {
		// Where a zone is given by a rule, ZoneBounds ends a leap year one day early.
		end = end.Add(24 * time.Hour)
	}
	return start.UTC(), end.UTC()
}

// nextWall returns the first matching wall time from t on, or the zero time if there is none.
func (s Schedule) nextWall(t time.Time) time.Time {
	t = t.Add(time.Minute - 1).Truncate(time.Minute)
	for limit := t.AddDate(searchYears, 0, 0); t.Before(limit); {
		switch year, month, day := t.Date(); {
		case !s.months.has(int(month)):
			t = time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC)
		case !s.matchesDay(t):
			t = time.Date(year, month, day+1, 0, 0, 0, 0, time.UTC)
		case !s.hours.has(t.Hour()):
			t = t.Truncate(time.Hour).Add(time.Hour)
		case !s.minutes.has(t.Minute()):
			t = t.Add(time.Minute)
		default:
			return t
		}
	}
	return time.Time{}
}

func (s Schedule) matchesDay(t time.Time) bool {
	day, weekday := s.days.has(t.Day()), s.weekdays.has(int(t.Weekday()))
	return day && weekday || s.eitherDay && (day || weekday)
}
