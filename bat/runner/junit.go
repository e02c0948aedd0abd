package runner

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
)

// The format of JUnit's Ant task, which CI servers read. Times are in seconds.
type junitSuites struct {
	XMLName xml.Name `xml:"testsuites"`
	junitTotals
	Suites []junitSuite `xml:"testsuite"`
}

type junitTotals struct {
	Tests    int    `xml:"tests,attr"`
	Failures int    `xml:"failures,attr"`
	Errors   int    `xml:"errors,attr"`
	Skipped  int    `xml:"skipped,attr"`
	Time     string `xml:"time,attr"`
}

type junitSuite struct {
	Name string `xml:"name,attr"`
	junitTotals
	Timestamp  string          `xml:"timestamp,attr"`
	Hostname   string          `xml:"hostname,attr"`
	Properties []junitProperty `xml:"properties>property"`
	Cases      []junitCase     `xml:"testcase"`
}

type junitProperty struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

type junitCase struct {
	Name    string       `xml:"name,attr"`
	Class   string       `xml:"classname,attr"`
	Time    string       `xml:"time,attr"`
	Failure *junitReason `xml:"failure,omitempty"`
	Error   *junitReason `xml:"error,omitempty"`
	Skipped *junitReason `xml:"skipped,omitempty"`
	Out     string       `xml:"system-out,omitempty"`
}

type junitReason struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

func writeJUnit(w io.Writer, r result) error {
	document := junitSuites{junitTotals: totals(r.all())}
	for _, one := range bySuite(r.all()) {
		suite := suiteOf(one.Name, one.Outcomes)
		suite.Timestamp, suite.Hostname = r.started.UTC().Format("2006-01-02T15:04:05"), r.host // the schema allows no zone
		for _, fact := range r.facts() {
			suite.Properties = append(suite.Properties, junitProperty{fact.Name, clean(fact.Value)})
		}
		document.Suites = append(document.Suites, suite)
	}
	if _, err := io.WriteString(w, xml.Header); err != nil {
		return fmt.Errorf("write JUnit: %w", err)
	}
	encoder := xml.NewEncoder(w)
	encoder.Indent("", "  ")
	if err := encoder.Encode(document); err != nil {
		return fmt.Errorf("write JUnit: %w", err)
	}
	_, err := io.WriteString(w, "\n")
	return err
}

func suiteOf(name string, outcomes []bat.Outcome) junitSuite {
	suite := junitSuite{Name: name, junitTotals: totals(outcomes)}
	for _, o := range outcomes {
		one := junitCase{Name: o.Test.Name, Class: "bat." + name, Time: seconds(o.Took), Out: clean(strings.Join(o.Log, "\n"))}
		switch {
		case name == ownSuite:
			one.Error = &junitReason{Message: clean(o.Reason), Text: clean(o.Reason)}
		case o.Status == bat.Failed: // GitLab shows only the text, not the message
			one.Failure = &junitReason{Message: clean(o.Reason), Text: clean(o.Reason + "\n" + sections(o.Artefacts))}
		case o.Status == bat.Skipped:
			one.Skipped = &junitReason{Message: clean(o.Reason)}
		case o.Status == bat.NotRun:
			one.Skipped = &junitReason{Message: "not run: " + clean(o.Reason)}
		}
		suite.Cases = append(suite.Cases, one)
	}
	return suite
}

func sections(artefacts []bat.Artefact) string {
	var text strings.Builder
	for _, artefact := range artefacts {
		fmt.Fprintf(&text, "── %s\n%s\n", artefact.Name, artefact.Text)
	}
	return text.String()
}

func totals(outcomes []bat.Outcome) junitTotals {
	var sum time.Duration
	errors := 0
	for _, o := range outcomes {
		sum += o.Took
		if o.Suite == ownSuite {
			errors++
		}
	}
	return junitTotals{
		Tests:    len(outcomes),
		Failures: count(outcomes, bat.Failed) - errors,
		Errors:   errors,
		Skipped:  count(outcomes, bat.Skipped) + count(outcomes, bat.NotRun),
		Time:     seconds(sum),
	}
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.3f", d.Seconds()) }

// clean removes the characters that XML 1.0 (section 2.2) or YAML forbids.
func clean(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' && r != '\n' && r != '\t' || r >= 0x7F && r < 0xA0 || r == 0xFFFE || r == 0xFFFF {
			return -1
		}
		return r
	}, strings.ToValidUTF8(text, "�"))
}
