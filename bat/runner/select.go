package runner

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// entry is a test with the name of its suite.
type entry struct {
	suite string
	test  bat.Test
	alone bool
	// excludedBy is the flag that leaves the test out, or "".
	excludedBy string
}

func (e entry) name() string { return e.suite + "/" + e.test.Name }

func (e entry) outcome(status bat.Status, reason string) bat.Outcome {
	return bat.Outcome{Suite: e.suite, Test: e.test, Status: status, Reason: reason}
}

// choice holds the flags that select tests.
type choice struct {
	run    []string // patterns for SUITE/NAME; none means all
	suites []string // empty means all
	skip   []string // patterns
	shard  string   // I/N, or empty
	quick  bool     // only the tests that are marked Quick
}

// isDefault reports whether no flag asks for particular tests.
func (c choice) isDefault() bool {
	return strings.Join(c.run, "") == "" && len(c.suites) == 0 && c.shard == ""
}

// plan returns all tests of the shard in order, and marks those that a flag leaves out.
func (c choice) plan(suites []bat.Suite) ([]entry, error) {
	run, err := matching("--run", alternatives(c.run), entries(suites))
	if err != nil {
		return nil, err
	}
	names := suiteNames(suites)
	for _, name := range c.suites {
		if !slices.Contains(names, name) {
			return nil, terminal.Usage("there is no suite %q; the suites are %s", name, strings.Join(names, ", "))
		}
	}
	skip, err := matching("--skip", c.skip, entries(suites))
	if err != nil {
		return nil, err
	}
	if suites, err = shard(suites, c.shard); err != nil {
		return nil, err
	}
	all := entries(suites)
	for i, e := range all {
		switch {
		case len(c.suites) > 0 && !slices.Contains(c.suites, e.suite):
			all[i].excludedBy = "--suite"
		case len(run) > 0 && !run[e.name()]:
			all[i].excludedBy = "--run"
		case c.quick && !e.test.Quick:
			all[i].excludedBy = "--quick"
		case skip[e.name()]:
			all[i].excludedBy = "--skip"
		}
	}
	return all, nil
}

// from returns the tests to run, in order. Selecting none is a usage error.
func (c choice) from(suites []bat.Suite) ([]entry, error) {
	all, err := c.plan(suites)
	if err != nil {
		return nil, err
	}
	if all = selected(all); len(all) == 0 {
		return nil, terminal.Usage("no test matches; --list shows the tests")
	}
	return all, nil
}

func selected(all []entry) []entry {
	return slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return e.excludedBy != "" })
}

// matching returns the names that a flag's patterns match. A pattern without a match is an error,
// because a typo would silently change what is tested.
func matching(flag string, patterns []string, all []entry) (map[string]bool, error) {
	names := map[string]bool{}
	for _, text := range patterns {
		if text == "" { // an unset variable in a script
			continue
		}
		pattern, err := regexp.Compile(text)
		if err != nil {
			return nil, terminal.Usage("%s is not a regular expression: %w", flag, err)
		}
		matched := false
		for _, e := range all {
			if pattern.MatchString(e.name()) {
				names[e.name()], matched = true, true
			}
		}
		if !matched {
			return nil, terminal.Usage("%s %q matches no test; it is a regular expression for SUITE/NAME, and --list shows the tests", flag, text)
		}
	}
	return names, nil
}

// alternatives splits each pattern of the form A|B, so that a typo in one part is noticed. A
// pattern with groups, classes or escapes stays whole.
func alternatives(patterns []string) (parts []string) {
	for _, pattern := range patterns {
		if split := strings.Split(pattern, "|"); strings.ContainsAny(pattern, `([\`) || slices.Contains(split, "") {
			parts = append(parts, pattern)
		} else {
			parts = append(parts, split...)
		}
	}
	return parts
}

// shard returns the suites of shard I/N. Suites that run one test at a time are the slowest, so
// each gets a shard to itself if that leaves one for the rest.
func shard(suites []bat.Suite, text string) ([]bat.Suite, error) {
	if text == "" {
		return suites, nil
	}
	first, second, _ := strings.Cut(text, "/")
	index, _ := strconv.Atoi(first)
	total, _ := strconv.Atoi(second)
	if index < 1 || index > total || total > len(suites) || text != fmt.Sprintf("%d/%d", index, total) {
		return nil, terminal.Usage("--shard %q is not I/N with 1 ≤ I ≤ N ≤ %d, such as 2/3", text, len(suites))
	}
	serial := 0
	for _, suite := range suites {
		if suite.Alone {
			serial++
		}
	}
	if serial >= total {
		serial = 0
	}
	var own []bat.Suite
	shared, dealt, reserved := total-serial, 0, 0
	for _, suite := range suites {
		number := dealt%shared + 1
		if suite.Alone && serial > 0 {
			reserved++
			number = shared + reserved
		} else {
			dealt++
		}
		if number == index {
			own = append(own, suite)
		}
	}
	return own, nil
}

func entries(suites []bat.Suite) (all []entry) {
	for _, suite := range suites {
		for _, test := range suite.Tests {
			all = append(all, entry{suite: suite.Name, test: test, alone: suite.Alone || test.Alone})
		}
	}
	return all
}

func suiteNames(suites []bat.Suite) (names []string) {
	for _, suite := range suites {
		names = append(names, suite.Name)
	}
	return names
}
