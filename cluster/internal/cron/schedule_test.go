package cron

import (
	"errors"
	"math/bits"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

func TestTimes(t *testing.T) {
	// Each time is the next after the one before it. The first is only where the search begins.
	for _, c := range []struct{ name, text, zone, times string }{
		{"UTC by default", "30 2 * * *", "", "2026-03-28T02:30Z 2026-03-29T02:30Z 2026-03-30T02:30Z"},
		{"word", " @Weekly ", "UTC", "2026-01-01T00:00Z 2026-01-04T00:00Z 2026-01-11T00:00Z"},
		{"7 is Sunday", "0 0 * * 6-7", "", "2026-01-01T00:00Z 2026-01-03T00:00Z 2026-01-04T00:00Z 2026-01-10T00:00Z"},
		{"names", "0 0 * JAN SAT-SUN", "", "2026-01-24T00:00Z 2026-01-25T00:00Z 2026-01-31T00:00Z 2027-01-02T00:00Z"},
		{"day or weekday", "0 0 13 * fri", "", "2026-01-08T00:00Z 2026-01-09T00:00Z 2026-01-13T00:00Z 2026-01-16T00:00Z"},
		{"a star makes it day and weekday", "0 0 */2 * fri", "", "2026-01-01T00:00Z 2026-01-09T00:00Z 2026-01-23T00:00Z"},
		{"leap day", "0 0 29 2 *", "Europe/Dublin", "2092-01-01T00:00Z 2092-02-29T00:00Z 2096-02-29T00:00Z 2104-02-29T00:00Z"},
		{"end of a leap year", "0 12 * * *", "Europe/Berlin", "2040-12-30T12:00+01:00 2040-12-31T12:00+01:00 2041-01-01T12:00+01:00"},
		{"skipped", "30 2 * * *", "Europe/Berlin", "2026-03-28T02:30+01:00 2026-03-29T03:00+02:00 2026-03-30T02:30+02:00"},
		{"several skipped times come once", "0,30 2,3 * * *", "America/New_York", "2026-03-08T00:00-05:00 2026-03-08T03:00-04:00 2026-03-08T03:30-04:00"},
		{"repeated", "30 1 * * *", "America/New_York", "2026-10-31T01:30-04:00 2026-11-01T01:30-04:00 2026-11-02T01:30-05:00"},
		{"from within the repeated hour", "30 1 * * *", "America/New_York", "2026-11-01T01:10-05:00 2026-11-02T01:30-05:00"},
		{"negative summer time", "30 1 * * *", "Europe/Dublin", "2026-10-24T01:30+01:00 2026-10-25T01:30+01:00 2026-10-26T01:30Z"},
		{"skipped midnight", "@daily", "America/Santiago", "2026-09-05T00:00-04:00 2026-09-06T01:00-03:00 2026-09-07T00:00-03:00"},
		{"half an hour skipped", "15 2 * * *", "Australia/Lord_Howe", "2026-10-03T02:15+10:30 2026-10-04T02:30+11:00 2026-10-05T02:15+11:00"},
		{"a day skipped", "0 12 * * *", "Pacific/Apia", "2011-12-29T12:00-10:00 2011-12-31T00:00+14:00 2011-12-31T12:00+14:00"},
		{"hourly through a gap", "30 * * * *", "Europe/Berlin", "2026-03-29T01:30+01:00 2026-03-29T03:30+02:00"},
		{"hourly through a repeated hour", "*/30 * * * *", "Europe/Berlin",
			"2026-10-25T02:00+02:00 2026-10-25T02:30+02:00 2026-10-25T02:00+01:00 2026-10-25T02:30+01:00 2026-10-25T03:00+01:00"},
		{"hourly at an odd offset", "@hourly", "Asia/Kathmandu", "2026-01-01T00:00Z 2026-01-01T00:15Z 2026-01-01T01:15Z"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := Parse(c.text, c.zone)
			if err != nil {
				t.Fatal(err)
			}
			var times []time.Time
			for text := range strings.FieldsSeq(c.times) {
				at, err := time.Parse("2006-01-02T15:04Z07:00", text)
				if err != nil {
					t.Fatal(err)
				}
				times = append(times, at)
			}
			for n, want := range times[1:] {
				for _, from := range []time.Time{times[n], want.Add(-time.Nanosecond)} {
					if got := s.Next(from); !got.Equal(want) {
						t.Errorf("Next(%v) = %v, want %v", from, got, want.UTC())
					}
				}
				if got := s.Latest(times[0].AddDate(-3, 0, 0), want.Add(59*time.Second)); !got.Equal(want) {
					t.Errorf("Latest after three years = %v, want %v", got, want.UTC())
				}
				if got := s.Latest(times[n], want.Add(-time.Nanosecond)); !got.IsZero() {
					t.Errorf("Latest before %v = %v, want none", want, got)
				}
			}
		})
	}
}

func mustParse(t *testing.T, id, text string) Schedule {
	t.Helper()
	s, err := ParseFor(id, text, "")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestFormsOfCrontabAndKubernetes(t *testing.T) {
	for text, same := range map[string]string{
		"*/60 * * * *":            "0 * * * *",
		"*/1440 */24 */31 */12 *": "0 0 1 1 *",
		"5/90,10-20/11 * * * *":   "5,10 * * * *",
		"59/2 22-2/5 * * *":       "59 22 * * *",
		"0 0 * * */7":             "0 0 * * 0",
		"0 0 * * mon-fri/9":       "0 0 * * 1",
		"0 0 ? * mon":             "0 0 * * 1",
		"0 0 1 ? ?":               "0 0 1 * *",
		"0005 1,,2, * * *":        "5 1,2 * * *",
		"7~7 * * * *":             "7 * * * *",
	} {
		if got, want := mustParse(t, "", text), mustParse(t, "", same); got != want {
			t.Errorf("%q is %+v, and %q is %+v", text, got, same, want)
		}
	}
}

// People give a CronJob such a date to run it only on request.
func TestDateThatNeverComes(t *testing.T) {
	s, now := mustParse(t, "", "0 0 31 2 *"), time.Now()
	if next, latest := s.Next(now), s.Latest(now.AddDate(-9, 0, 0), now); !next.IsZero() || !latest.IsZero() {
		t.Errorf("the next time is %v, and the latest %v", next, latest)
	}
}

func TestNeverFires(t *testing.T) {
	for text, want := range map[string]bool{
		"0 3 31 2 *": true, "0~30 3 31 apr,jun *": true, "0 3 30 2 */2": true,
		"0 3 29 2 */7": false, "0 3 31 2 mon": false, "0 3 29~31 2 *": false, "@every 1h": false, "": false,
	} {
		if got := NeverFires("", text); got != want {
			t.Errorf("%q: got %t", text, got)
		}
	}
}

func TestRangesThatWrapAtTheirBounds(t *testing.T) {
	if got, want := mustParse(t, "", "60-7/2 24-6 25-0 7-0 *"), mustParse(t, "", "0-7/2 0-6 25-31 7-12 *"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestEvery(t *testing.T) {
	s, since := mustParse(t, "", "@every 1h30m"), time.Date(2026, 1, 1, 0, 7, 0, 0, time.UTC)
	if got := s.Next(since).Sub(since); got != 90*time.Minute {
		t.Errorf("the next time is after %s", got)
	}
	if got := s.Latest(since, since.Add(4*time.Hour)).Sub(since); got != 3*time.Hour {
		t.Errorf("the latest time is after %s", got)
	}
	if got := s.Latest(since, since.Add(time.Hour)); !got.IsZero() {
		t.Errorf("it is due early, at %v", got)
	}
}

func TestRandomRangeIsFixedForEachJob(t *testing.T) {
	var seen set
	for n := range 100 {
		id := strconv.Itoa(n)
		s := mustParse(t, id, "10~13 ~ * * *")
		if s != mustParse(t, id, "10~13 ~ * * *") || bits.OnesCount64(uint64(s.minutes)) != 1 || bits.OnesCount64(uint64(s.hours)) != 1 {
			t.Fatalf("job %s has %+v", id, s)
		}
		seen |= s.minutes
	}
	if seen != 0b1111<<10 {
		t.Errorf("the jobs have the minutes %b", seen)
	}
}

func TestErrors(t *testing.T) {
	for _, c := range []struct{ text, zone, want string }{
		{"* * * *", "", "five fields"},
		{"0 0 0 * * *", "", "five fields"},
		{"CRON_TZ=UTC 0 0 * *", "", "set the job's time zone"},
		{"60 * * * *", "", `"60" is not a valid minute`},
		{"*/0 * * * *", "", "minute"},
		{"0 24 * * *", "", "hour"},
		{"0 0 0 * *", "", "day of the month"},
		{"0 0 L * *", "", "day of the month"},
		{"0 0 * mon *", "", "valid month"},
		{"0 0 * * 8", "", "day of the week"},
		{strings.Repeat("1,", 600) + "1 * * * *", "", "at most 1024 bytes"},
		{"@often", "", "use @hourly"},
		{"@reboot", "", "use a service"},
		{"@every", "", "positive duration"},
		{"@every -5m", "", "positive duration"},
		{", * * * *", "", "minute"},
		{"60/90 * * * *", "", "minute"},
		{"/5 * * * *", "", "minute"},
		{"0~60 * * * *", "", "minute"},
		{"0 0 * * 5#2", "", "day of the week"},
		{"@daily", "Europe/Atlantis", "time_zone: "},
		{"@daily", "Local", "time_zone: "},
		{"@daily", "localtime", "time_zone: "},
		{"", "UTC", "needs a schedule"},
	} {
		err := Validate(cluster.JobSpec{Schedule: c.text, TimeZone: c.zone})
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.20q in %q: got %v, want %q", c.text, c.zone, err, c.want)
		}
	}
}
