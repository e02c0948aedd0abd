package runner

import (
	"fmt"
	"html/template"
	"io"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/templates"
)

// reportPage reads the template, which users can replace.
func reportPage() (*template.Template, error) {
	const name = "bat/report.html"
	text, err := templates.Read(name)
	if err != nil {
		return nil, err
	}
	return template.New(name).Funcs(template.FuncMap{
		"mark":  func(s bat.Status) string { return marks[s] },
		"round": func(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) },
	}).Parse(text)
}

// page is what the report shows.
type page struct {
	Summary    string
	Finished   time.Time
	Properties []bat.Property
	Suites     []suiteOutcomes
}

type suiteOutcomes struct {
	Name     string
	Outcomes []bat.Outcome
}

// bySuite keeps the order of the list.
func bySuite(outcomes []bat.Outcome) (suites []suiteOutcomes) {
	for _, o := range outcomes {
		if n := len(suites); n == 0 || suites[n-1].Name != o.Suite {
			suites = append(suites, suiteOutcomes{Name: o.Suite})
		}
		last := &suites[len(suites)-1]
		last.Outcomes = append(last.Outcomes, o)
	}
	return suites
}

// writeHTML writes one self-contained page.
func writeHTML(w io.Writer, r result) error {
	p := page{Summary: summary(r.all()), Finished: r.finished.UTC(), Properties: r.facts(), Suites: bySuite(r.all())}
	report, err := reportPage()
	if err == nil {
		err = report.Execute(w, p)
	}
	if err != nil {
		return fmt.Errorf("write HTML: %w", err)
	}
	return nil
}
