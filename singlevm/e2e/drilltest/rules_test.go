package drilltest

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
)

const (
	// promise is the time in which a site serves again, or status names the cause.
	promise = time.Minute
	// steady is the time without a failure that ends an outage.
	steady = 15 * time.Second
)

// experience is what the client has seen through one address.
type experience struct {
	failures    int
	first, last time.Time     // the failures that begin and end the latest outage
	err         error         // of the last failure
	served      time.Duration // since then
}

// summarize stops at the first visit that is still open, unless a later one has failed.
func summarize(visits []*visit, since time.Time) (e experience) {
	open := false
	for _, v := range visits {
		switch {
		case v.began.Before(since):
		case !v.done:
			open = true
		case v.err != nil:
			if e.failures == 0 || v.began.Sub(e.last) > steady {
				e.first = v.began
			}
			e.failures, e.last, e.err, e.served = e.failures+1, v.began, v.err, 0
		case !open:
			e.served = v.began.Sub(cmp.Or(e.last, since))
		}
	}
	return e
}

func (e experience) serves() bool { return e.served >= steady }

// overdue reports whether the latest outage has lasted so long that status must explain it.
func (e experience) overdue() bool { return e.last.Sub(e.first) >= promise }

// late reports whether a request has failed after the promised time. That counts from the fault, or
// from the start of an outage that began before plannedUntil, which an operation may have caused.
func (e experience) late(fault, plannedUntil time.Time) bool {
	if e.first.After(fault) && e.first.Before(plannedUntil) {
		return e.overdue()
	}
	return e.last.Sub(fault) > promise
}

// namesCause checks that the first entry of a status matches cause, and names all hosts.
func namesCause(status api.Status, cause string, hosts ...string) error {
	if len(status.Items) == 0 {
		return errors.New("status is clean")
	}
	first := status.Items[0]
	text := first.Name + " " + first.Text()
	patterns := []string{"(?i)" + cause}
	for _, host := range hosts {
		patterns = append(patterns, `\b`+host+`\b`)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("the first entry of status does not match %s: %s", pattern, headline(status))
		}
	}
	return nil
}

func headline(status api.Status) string {
	if len(status.Items) == 0 {
		return "clean"
	}
	first := status.Items[0]
	return fmt.Sprintf("%s %s: %s", first.Kind, first.Name, first.Text())
}

func TestJudgement(t *testing.T) {
	type verdict struct{ serves, overdue, late bool }
	for name, c := range map[string]struct {
		visits  string // one every five seconds from the fault: served (.), failed (x) or open (?)
		planned time.Duration
		want    verdict
	}{
		"no failure":             {"....", 0, verdict{serves: true}},
		"too early to tell":      {"...", 0, verdict{}},
		"a hanging request":      {"..?...", 0, verdict{}},
		"back in time":           {"xxxxxxxxxxxx...", 0, verdict{serves: true}},
		"down for good":          {"xxxxxxxxxxxxxx", 0, verdict{overdue: true, late: true}},
		"flapping":               {"x..x..x..x..x..x", 0, verdict{overdue: true, late: true}},
		"a relapse":              {"xx...........x", 0, verdict{late: true}},
		"an operation's restart": {"xx...........x", 2 * time.Minute, verdict{}},
		"an endless restart":     {"....xxxxxxxxxxxxx", 2 * time.Minute, verdict{overdue: true, late: true}},
	} {
		fault := time.Now()
		var visits []*visit
		for i, outcome := range c.visits {
			v := &visit{began: fault.Add(time.Duration(i) * 5 * time.Second), done: outcome != '?'}
			if outcome == 'x' {
				v.err = errors.New("failed")
			}
			visits = append(visits, v)
		}
		e := summarize(visits, fault)
		if got := (verdict{e.serves(), e.overdue(), e.late(fault, fault.Add(c.planned))}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
