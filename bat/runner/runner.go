// Package runner selects acceptance tests, runs them against one cluster, and writes the reports.
//
// Each test has tenants of its own, so several run at a time, starting in list order. VM tests run
// one after another beside the others, because an emulated guest can use up a small machine. Tests
// marked Alone run last, one at a time. A test that hangs is abandoned and fails. Ctrl-C ends the
// running tests, and their cleanups still run.
//
// The exit code is 0 only if a test passed, none failed, nothing was left behind, and the policy,
// if there is one, allows every skip. The last line of the text output is `N passed, N failed, N
// skipped`, followed by the number of tests that were not run, if any.
package runner

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
)

// reporter follows the progress of a run. Its methods are never called concurrently.
type reporter interface {
	began(entry)
	ended(bat.Outcome)
}

// options of a run.
type options struct {
	limit    time.Duration // of a test that does not say otherwise
	scale    float64
	failFast bool
	policy   *policy
	parallel int // tests at a time, at least one
}

// running is a run in progress.
type running struct {
	options
	judged *bat.Cluster
	report reporter

	mu       sync.Mutex          // guards what follows, and is held while reporting
	outcomes map[int]bat.Outcome // by place in the list
	stopped  bool                // no test begins any more
}

// run runs the tests until the last one, the first failure if that is wanted, or the end of ctx,
// and returns the outcomes of those that started, in list order.
func run(ctx context.Context, judged *bat.Cluster, tests []entry, o options, report reporter) []bat.Outcome {
	r := &running{options: o, judged: judged, report: report, outcomes: make(map[int]bat.Outcome)}
	var machines, others, alone []int // places in the list
	for place, e := range tests {
		switch {
		case e.alone:
			alone = append(alone, place)
		case e.test.Kind == cluster.KindVM:
			machines = append(machines, place)
		default:
			others = append(others, place)
		}
	}
	inTurn := func(places []int) func() error {
		return func() error {
			for _, place := range places {
				r.one(ctx, place, tests[place])
			}
			return nil
		}
	}
	var beside errgroup.Group // failures are outcomes, not errors
	beside.SetLimit(max(o.parallel, 1))
	beside.Go(inTurn(machines))
	for _, place := range others {
		beside.Go(inTurn([]int{place}))
	}
	_ = beside.Wait()
	_ = inTurn(alone)()
	outcomes := make([]bat.Outcome, 0, len(tests))
	for _, place := range slices.Sorted(maps.Keys(r.outcomes)) {
		outcomes = append(outcomes, r.outcomes[place])
	}
	return outcomes
}

// one runs a test, unless the run has come to its end.
func (r *running) one(ctx context.Context, place int, e entry) {
	if !r.begin(ctx, e) {
		return
	}
	limit := max(r.limit, e.test.Timeout)
	outcome := bat.Do(ctx, r.judged, e.suite, e.test, time.Duration(float64(limit)*max(r.scale, 1)), r.scale)
	outcome = r.policy.apply(outcome)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.ended(outcome)
	r.outcomes[place] = outcome
	r.stopped = r.stopped || r.failFast && outcome.Status == bat.Failed
}

func (r *running) begin(ctx context.Context, e entry) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped || ctx.Err() != nil {
		return false
	}
	r.report.began(e)
	return true
}

// Run runs the tests whose SUITE/NAME matches a pattern, for a program with its own output. It
// calls ended for each, never concurrently. All run at once, except those that must run alone. With
// one CPU they run one at a time, because together they could time out.
func Run(ctx context.Context, judged *bat.Cluster, suites []bat.Suite, pattern string, ended func(bat.Outcome)) error {
	tests, err := choice{pattern: pattern}.from(suites)
	if err != nil {
		return err
	}
	parallel := len(tests) + 1
	if runtime.NumCPU() == 1 {
		parallel = 1
	}
	run(ctx, judged, tests, options{limit: bat.DefaultTimeout, scale: judged.TimeScale, parallel: parallel}, callback(ended))
	return nil
}

type callback func(bat.Outcome)

func (callback) began(entry)           {}
func (c callback) ended(o bat.Outcome) { c(o) }
