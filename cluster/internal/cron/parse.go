// Package cron parses the schedules of jobs and computes their times. It is portable, and
// embeds the time zone database for systems that have none.
package cron

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
	_ "time/tzdata"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// maxLength is the longest schedule, in bytes. It holds all values of every field.
const maxLength = 1024

// Schedule is a set of times. Get one from [Parse].
type Schedule struct {
	minutes, hours, days, months, weekdays set
	// a date matches if its day or its weekday does, because both are restricted
	eitherDay bool
	zone      *time.Location
	every     time.Duration // of @every, which uses none of the others
}

// set has bit n set if it contains n.
type set uint64

func (s set) has(n int) bool { return s&(1<<n) != 0 }

var words = map[string]string{
	"@hourly":   "0 * * * *",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@weekly":   "0 0 * * 0",
	"@monthly":  "0 0 1 * *",
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
}

// Parse parses a schedule as crontab(5) or a Kubernetes CronJob has it: five fields, a word such as
// @daily, or @every and a duration. An empty zone is UTC. The error is a cluster.Problems with the
// paths "schedule" and "time_zone".
func Parse(text, zone string) (Schedule, error) { return ParseFor("", text, zone) }

// ParseFor is Parse for the job with an id. The id chooses the values of random ranges such as
// 0~30, so that they differ between jobs and never change.
func ParseFor(id, text, zone string) (Schedule, error) {
	var problems cluster.Problems
	s, err := parseTimes(id, text)
	problems.AddIf(err != nil, "schedule", "%v", err)
	s.zone = loadZone(zone)
	problems.AddIf(s.zone == nil, "time_zone", "%.60q is not a time zone; use an IANA name such as Europe/Dublin, or UTC", zone)
	return s, problems.Err()
}

// Validate checks a whole job spec, including its schedule. The error is a cluster.Problems.
func Validate(spec cluster.JobSpec) error {
	var problems, more cluster.Problems
	errors.As(spec.Validate(), &problems)
	if spec.Schedule != "" {
		_, err := Parse(spec.Schedule, spec.TimeZone)
		errors.As(err, &more)
	}
	return append(problems, more...).Err()
}

// NeverFires reports whether a valid schedule has only dates that do not exist, such as 31
// February. id is as in [ParseFor]; without it, random dates are assumed to exist.
func NeverFires(id, text string) bool {
	s, err := ParseFor(id, text, "")
	if err != nil || !s.Next(time.Unix(0, 0)).IsZero() {
		return false
	}
	parts := strings.Fields(text) // five, because all other forms fire
	return id != "" || !strings.Contains(parts[2]+parts[3], "~")
}

// Warnings returns the warnings about the schedule of an owner such as "job report". One that never
// fires is not an error, because people suspend a CronJob in that way.
func Warnings(owner, id, text string) []string {
	if !NeverFires(id, text) {
		return nil
	}
	return []string{fmt.Sprintf("the schedule %q of %s never fires, because no such date exists; correct the day or month, or remove the schedule", text, owner)}
}

func parseTimes(id, text string) (Schedule, error) {
	lower := strings.ToLower(strings.TrimSpace(text))
	parts := strings.Fields(cmp.Or(words[lower], lower))
	switch {
	case len(text) > maxLength:
		return Schedule{}, fmt.Errorf("must be at most %d bytes; use ranges and steps, such as 0-30/5", maxLength)
	case len(parts) > 0 && parts[0] == "@every":
		every, err := time.ParseDuration(strings.Join(parts[1:], " "))
		if err != nil || every <= 0 {
			return Schedule{}, fmt.Errorf(`%q needs a positive duration, such as "@every 1h30m"`, text)
		}
		return Schedule{every: max(time.Second, every.Truncate(time.Second))}, nil
	case lower == "@reboot":
		return Schedule{}, errors.New("@reboot has no meaning in a cluster; use a service, or start the job on request")
	case words[lower] == "" && strings.HasPrefix(lower, "@"):
		return Schedule{}, fmt.Errorf(`%q is not known; use @hourly, @daily, @weekly, @monthly, @yearly, @every, or five fields such as "*/10 * * * *"`, text)
	case strings.Contains(lower, "tz="):
		return Schedule{}, errors.New("must not contain a time zone; set the job's time zone instead")
	case len(parts) != len(fields):
		return Schedule{}, fmt.Errorf(`%q must have five fields (minute, hour, day of the month, month, day of the week), such as "30 2 * * *"`, text)
	}
	s := Schedule{eitherDay: restricts(parts[2]) && restricts(parts[4])}
	for n, into := range []*set{&s.minutes, &s.hours, &s.days, &s.months, &s.weekdays} {
		if *into = parseField(n, parts[n], id); *into == 0 {
			return Schedule{}, fmt.Errorf("%q is not a valid %s; use %s, a list (1,3), a range (1-5), * or a step (*/2)",
				parts[n], fields[n].name, fields[n].values)
		}
	}
	return s, nil
}

// restricts reports whether a field is restricted in cron's sense: it begins with neither * nor ?.
func restricts(field string) bool { return field[0] != '*' && field[0] != '?' }

var (
	// excludes the other files of a system's database, such as localtime and right/UTC
	zoneName = lazyregexp.New(`^[A-Z][A-Za-z0-9_+-]{0,30}(/[A-Za-z0-9_+-]{1,30}){0,2}$`)
	zones    sync.Map // name → *time.Location; loading one reads a file
)

// loadZone returns nil for an unknown zone, and for "Local", which differs between controllers.
func loadZone(name string) *time.Location {
	if name == "" {
		return time.UTC
	}
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location)
	}
	if name == "Local" || !zoneName.MatchString(name) {
		return nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil
	}
	zones.Store(name, zone)
	return zone
}
