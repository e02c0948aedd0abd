package runner

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/bat"
)

// result is what a report shows.
type result struct {
	started, finished time.Time
	host              string
	properties        []bat.Property
	outcomes          []bat.Outcome
	// problems fail the run as a whole. Reports show them as failed tests of ownSuite, which every
	// CI server understands.
	problems []bat.Outcome
}

const ownSuite = "bat"

func (r *result) fail(name, reason string) {
	r.problems = append(r.problems, bat.Outcome{Suite: ownSuite, Test: bat.Test{Name: name}, Status: bat.Failed, Reason: reason})
}

func (r result) all() []bat.Outcome { return slices.Concat(r.outcomes, r.problems) }

// facts are the properties and the times.
func (r result) facts() []bat.Property {
	return append(slices.Clone(r.properties),
		bat.Property{Name: "host", Value: r.host},
		bat.Property{Name: "started", Value: r.started.UTC().Format(time.RFC3339)},
		bat.Property{Name: "finished", Value: r.finished.UTC().Format(time.RFC3339)})
}

// count counts the outcomes with a status.
func count(outcomes []bat.Outcome, status bat.Status) int {
	n := 0
	for _, outcome := range outcomes {
		if outcome.Status == status {
			n++
		}
	}
	return n
}

// summary is the last line of the text output.
func summary(outcomes []bat.Outcome) string {
	text := fmt.Sprintf("%d passed, %d failed, %d skipped",
		count(outcomes, bat.Passed), count(outcomes, bat.Failed), count(outcomes, bat.Skipped))
	if n := count(outcomes, bat.NotRun); n > 0 {
		text += fmt.Sprintf(", %d not run", n)
	}
	return text
}

// reports are the formats other than text.
var reports = map[string]struct {
	name  string
	write func(io.Writer, result) error
}{
	"junit": {"JUnit XML", writeJUnit},
	"tap":   {"TAP", writeTAP},
	"html":  {"HTML", writeHTML},
}

func formats() []string { return append([]string{"text"}, slices.Sorted(maps.Keys(reports))...) }

// writable checks before a long run that its report can be written. It creates the directory, and
// does not change an existing file.
func writable(name string) error {
	if name == "" {
		return nil
	}
	info, err := os.Stat(name)
	switch {
	case err == nil && info.IsDir():
		return fmt.Errorf("%s is a directory; name a file in it", name)
	case err == nil && !info.Mode().IsRegular(): // such as /dev/stdout
		return nil
	case err == nil:
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return file.Close()
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return err
	}
	trial, err := os.CreateTemp(filepath.Dir(name), ".bat-*")
	if err != nil {
		return err
	}
	return errors.Join(trial.Close(), os.Remove(trial.Name()))
}

// rewritable reports whether a report can be written several times. Pipes and terminals cannot.
func rewritable(name string) bool {
	info, err := os.Lstat(name)
	return err != nil || info.Mode().IsRegular()
}
