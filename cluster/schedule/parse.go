// Package schedule parses the schedules of jobs and computes their times. It is portable, and
// embeds the time zone database for systems that have none.
package schedule

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	_ "time/tzdata"

	cron "github.com/netresearch/go-cron"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// maxLength is the longest schedule, in bytes. It holds a list of all minutes.
const maxLength = 256

// Schedule is a set of times. Get one from [Parse].
type Schedule struct {
	minutes, hours, days, months, weekdays set
	// a date matches if its day or its weekday does, because both are restricted
	eitherDay bool
	zone      *time.Location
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

var fields = []struct{ name, values string }{
	{"minute", "0 to 59"},
	{"hour", "0 to 23"},
	{"day of the month", "1 to 31"},
	{"month", "1 to 12 or jan to dec"},
	{"day of the week", "0 to 7 or sun to sat"},
}

// The library also accepts typing errors such as "*-5" and "1,,2", so fields must have this form.
const item = `(\*|[0-9a-z]{1,3}(-[0-9a-z]{1,3})?)(/[0-9]{1,2})?`

var (
	fieldForm = lazyregexp.New(`^` + item + `(,` + item + `)*$`)
	parser    = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow)
)

// Parse parses five fields as in crontab(5), or a word such as @daily. An empty zone is UTC. The
// error is a cluster.Problems with the paths "schedule" and "time_zone".
func Parse(text, zone string) (Schedule, error) {
	var problems cluster.Problems
	s, err := parseTimes(text)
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

func parseTimes(text string) (Schedule, error) {
	parts, err := split(text)
	if err != nil {
		return Schedule{}, err
	}
	spec, ok := parseFields(parts)
	if !ok {
		return Schedule{}, badField(parts)
	}
	s := Schedule{
		minutes:   set(spec.Minute),
		hours:     set(spec.Hour),
		days:      set(spec.Dom),
		months:    set(spec.Month),
		weekdays:  set(spec.Dow),
		eitherDay: parts[2][0] != '*' && parts[4][0] != '*',
	}
	if s.nextWall(time.Unix(0, 0).UTC()).IsZero() {
		return s, fmt.Errorf("%q never comes, because its months have no such day; change the day or the month", text)
	}
	return s, nil
}

// split returns the five fields of a schedule, in lower case.
func split(text string) ([]string, error) {
	lower := strings.ToLower(strings.TrimSpace(text))
	parts := strings.Fields(lower)
	switch {
	case len(text) > maxLength:
		return nil, fmt.Errorf("must be at most %d bytes; use ranges and steps, such as 0-30/5", maxLength)
	case words[lower] != "":
		return strings.Fields(words[lower]), nil
	case strings.HasPrefix(lower, "@"):
		return nil, fmt.Errorf(`%q is not known; use @hourly, @daily, @weekly, @monthly, @yearly, or five fields such as "*/10 * * * *"`, text)
	case strings.Contains(lower, "tz="):
		return nil, errors.New("must not contain a time zone; set the job's time zone instead")
	case len(parts) != len(fields):
		return nil, fmt.Errorf(`%q must have five fields (minute, hour, day of the month, month, day of the week), such as "30 2 * * *"`, text)
	}
	return parts, nil
}

func parseFields(parts []string) (*cron.SpecSchedule, bool) {
	if slices.ContainsFunc(parts, func(part string) bool { return !fieldForm.MatchString(part) }) {
		return nil, false
	}
	parsed, err := parser.Parse(strings.Join(parts, " "))
	spec, ok := parsed.(*cron.SpecSchedule)
	return spec, ok && err == nil
}

// badField names the first field that does not parse. The library's errors do not.
func badField(parts []string) error {
	for n, field := range fields {
		alone := strings.Fields("* * * * *")
		alone[n] = parts[n]
		if _, ok := parseFields(alone); !ok {
			return fmt.Errorf("%q is not a valid %s; use %s, a list (1,3), a range (1-5), * or a step within the range (*/2)", parts[n], field.name, field.values)
		}
	}
	return fmt.Errorf("%q is not a valid schedule; see crontab(5)", strings.Join(parts, " "))
}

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
