package runner

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

const maxPolicyBytes = 1 << 20

// policy lists the tests that a release may skip. A nil policy allows every skip.
type policy struct {
	Skips []allowance `yaml:"skips" like:"{test: volume/InCeph, reason: there is no Ceph}"`

	file string
}

// allowance is one entry of a policy.
type allowance struct {
	Test     string `yaml:"test"` // SUITE/NAME, or SUITE
	Reason   string `yaml:"reason"`
	Optional bool   `yaml:"optional"` // it is not stale if the tests run

	line  int
	tests []string // that it covers
}

// loadPolicy reads a policy file and checks it against the tests that exist.
func loadPolicy(file string, suites []bat.Suite) (*policy, error) {
	p := &policy{file: file}
	places, err := p.decode()
	if err != nil {
		return nil, terminal.Usage("%s: %w", file, err)
	}
	var problems []string
	listed := map[string]int{} // lines, by test
	for i := range p.Skips {
		a := &p.Skips[i]
		at, _ := places.Of(fmt.Sprintf("skips[%d].test", i))
		a.line = at.Line
		if problem := a.resolve(suites, listed); problem != "" {
			problems = append(problems, yamlfile.Clip(fmt.Sprintf("%s:%d: %s", file, a.line, problem)))
		}
	}
	if len(problems) > 0 {
		return nil, terminal.Usage("%s", yamlfile.List(problems))
	}
	return p, nil
}

func (p *policy) decode() (yamlfile.Places, error) {
	file, err := os.Open(p.file)
	if err != nil {
		return nil, fmt.Errorf("cannot read the policy file: %w", errors.Unwrap(err))
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxPolicyBytes+1))
	if err != nil {
		return nil, fmt.Errorf("cannot read the policy file: %w", errors.Unwrap(err))
	}
	if len(data) > maxPolicyBytes {
		return nil, errors.New("a policy file has at most 1 MiB")
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return nil, err
	}
	documents, err := yamlfile.Parse(text)
	switch {
	case err != nil || len(documents) == 0: // an empty file allows no skip
		return nil, err
	case len(documents) > 1:
		return nil, fmt.Errorf("%s: a policy file has only one YAML document", documents[1].Place())
	}
	return documents[0].Decode(p)
}

// resolve finds the tests of an entry, and returns what is wrong with it, or "".
func (a *allowance) resolve(suites []bat.Suite, listed map[string]int) string {
	names := suiteNames(suites)
	for _, e := range entries(suites) {
		names = append(names, e.name())
		if a.Test == e.suite || a.Test == e.name() {
			a.tests = append(a.tests, e.name())
		}
	}
	switch near := terminal.Nearest(a.Test, names); {
	case a.Test == "":
		return "the entry needs `test: SUITE/NAME` or `test: SUITE`"
	case len(a.tests) == 0 && len(near) > 0:
		return fmt.Sprintf("there is no test or suite %q; did you mean %s?", a.Test, near[0])
	case len(a.tests) == 0:
		return fmt.Sprintf("there is no test or suite %q; --list shows the tests", a.Test)
	case strings.TrimSpace(a.Reason) == "":
		return fmt.Sprintf("add a `reason:` that says why %s may be skipped", a.Test)
	}
	for _, name := range a.tests {
		if line, found := listed[name]; found {
			return fmt.Sprintf("line %d already allows skipping %s; remove one of the entries", line, name)
		}
		listed[name] = a.line
	}
	return ""
}

// apply turns a skip that the policy does not allow into a failure.
func (p *policy) apply(o bat.Outcome) bat.Outcome {
	if p == nil || o.Status != bat.Skipped {
		return o
	}
	for _, a := range p.Skips {
		// Policies that predate the suite ceph say with this test that there is no Ceph.
		withoutCeph := a.Test == "volume/InCeph" && strings.HasPrefix(o.Name(), "ceph/")
		if slices.Contains(a.tests, o.Name()) || withoutCeph {
			o.Reason += fmt.Sprintf(" (allowed by %s:%d: %s)", p.file, a.line, oneLine(a.Reason))
			return o
		}
	}
	o.Status, o.Cause = bat.Failed, errSkipped
	o.Reason = fmt.Sprintf("%s does not allow skipping it: %s", p.file, o.Reason)
	return o
}

// errSkipped is the cause of a failure that is a forbidden skip.
var errSkipped = errors.New("skipped")

// stale describes the entries whose tests all passed. They would hide a later skip.
func (p *policy) stale(outcomes []bat.Outcome) (problems []string) {
	if p == nil {
		return nil
	}
	notPassed := func(name string) bool {
		return !slices.ContainsFunc(outcomes, func(o bat.Outcome) bool { return o.Name() == name && o.Status == bat.Passed })
	}
	for _, a := range p.Skips {
		if !a.Optional && !slices.ContainsFunc(a.tests, notPassed) {
			problems = append(problems, fmt.Sprintf("%s:%d: the entry is stale, because %s ran; remove it, or add `optional: true`", p.file, a.line, a.Test))
		}
	}
	return problems
}
