package cron

import (
	"cmp"
	"hash/fnv"
	"math/bits"
	"strconv"
	"strings"

	cron "github.com/netresearch/go-cron"
)

var fields = []struct {
	name, values string
	first, last  string
}{
	{"minute", "0 to 59", "0", "59"},
	{"hour", "0 to 23", "0", "23"},
	{"day of the month", "1 to 31", "1", "31"},
	{"month", "1 to 12 or jan to dec", "1", "12"},
	{"day of the week", "0 to 7 or sun to sat", "0", "6"},
}

var parser = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow)

// parseField returns the values of field n, or none if it is invalid. Like Kubernetes, it skips
// empty items of a list.
func parseField(n int, text, id string) (values set) {
	for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		more := parseItem(n, item, id)
		if more == 0 {
			return 0
		}
		values |= more
	}
	return values
}

// parseItem parses one item of field n. It adds two forms that cron accepts and the library
// refuses: random ranges, and steps larger than the range, which select only its first value.
func parseItem(n int, item, id string) set {
	if from, to, random := strings.Cut(item, "~"); random {
		hash := fnv.New32a()
		hash.Write([]byte(id + fields[n].name))
		return parseRange(n, cmp.Or(from, fields[n].first)+"-"+cmp.Or(to, fields[n].last)).pick(hash.Sum32())
	}
	if values := parseRange(n, item); values != 0 {
		return values
	}
	span, step, _ := strings.Cut(item, "/")
	if size, err := strconv.Atoi(step); err != nil || size < 1 || parseRange(n, span) == 0 {
		return 0
	}
	first, _, _ := strings.Cut(span, "-")
	if !restricts(first) {
		first = fields[n].first
	}
	return parseRange(n, first)
}

// parseRange returns the values that the library finds in one item of field n.
func parseRange(n int, item string) set {
	alone := []string{"*", "*", "*", "*", "*"}
	alone[n] = item
	parsed, err := parser.Parse(strings.Join(alone, " "))
	spec, ok := parsed.(*cron.SpecSchedule)
	if err != nil || !ok {
		return 0
	}
	const values = 1<<60 - 1 // higher bits are the library's flags
	return set([]uint64{spec.Minute, spec.Hour, spec.Dom, spec.Month, spec.Dow}[n]) & values
}

// pick returns a set with the single member of s that lot selects.
func (s set) pick(lot uint32) set {
	if s == 0 {
		return 0
	}
	for range lot % uint32(bits.OnesCount64(uint64(s))) {
		s &= s - 1
	}
	return s & -s
}
