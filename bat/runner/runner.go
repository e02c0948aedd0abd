// Package runner selects acceptance tests, runs them against a cluster, and writes the reports.
//
// With --vms, each of several throw-away VMs has a cluster, and takes the next test whenever it has
// room. The selection, the policy and the reports stay on the host, so a guest that crashes loses
// no result.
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
	"runtime"
	"sync"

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
	failFast bool
	policy   *policy
	parallel int // tests at a time on each target, at least one
}

// running is a run in progress.
type running struct {
	options
	report reporter

	mu                      sync.Mutex // guards what follows, and is held while reporting
	machines, others, alone []entry    // the tests that have not begun
	stopped                 bool       // no test begins any more
}

// run runs the tests until the last one, the first failure if that is wanted, or the end of ctx.
func run(ctx context.Context, targets []target, tests []entry, o options, report reporter) {
	r := &running{options: o, report: report}
	for _, e := range tests {
		// Tests of the VM kind run one at a time. With few slots, as on an emulated node, every
		// test that starts a VM joins that queue, because concurrent boots would time out.
		boots := e.test.Kind == cluster.KindVM || e.test.StartsVMs && o.parallel <= emulatedParallel
		switch {
		case e.alone:
			r.alone = append(r.alone, e)
		case boots:
			r.machines = append(r.machines, e)
		default:
			r.others = append(r.others, e)
		}
	}
	var all sync.WaitGroup
	for _, on := range targets {
		all.Go(func() {
			var slots sync.WaitGroup
			slots.Go(func() { r.drain(ctx, on, &r.machines, &r.others) })
			for range o.parallel - 1 {
				slots.Go(func() { r.drain(ctx, on, &r.others) })
			}
			slots.Wait()
			r.drain(ctx, on, &r.alone)
		})
	}
	all.Wait()
}

// drain runs the tests of some queues, one after another.
func (r *running) drain(ctx context.Context, on target, queues ...*[]entry) {
	for _, queue := range queues {
		for e, found := r.next(ctx, on, queue); found; e, found = r.next(ctx, on, queue) {
			outcome := r.policy.apply(on.do(ctx, e))
			r.mu.Lock()
			r.report.ended(outcome)
			r.stopped = r.stopped || r.failFast && outcome.Status == bat.Failed
			r.mu.Unlock()
		}
	}
}

// next takes the first test of a queue, unless the run or the target has ended.
func (r *running) next(ctx context.Context, on target, queue *[]entry) (e entry, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(*queue) == 0 || r.stopped || ctx.Err() != nil || on.lost() {
		return entry{}, false
	}
	e, *queue = (*queue)[0], (*queue)[1:]
	r.report.began(e)
	return e, true
}

// Run runs the tests whose SUITE/NAME matches a pattern, for a program with its own output. It
// calls ended for each, never concurrently. All run at once, except those that must run alone. With
// one CPU, or on an emulated node, they run one at a time, because together they could time out.
func Run(ctx context.Context, judged *bat.Cluster, suites []bat.Suite, pattern string, ended func(bat.Outcome)) error {
	tests, err := choice{run: []string{pattern}}.from(suites)
	if err != nil {
		return err
	}
	parallel := len(tests) + 1
	if runtime.NumCPU() == 1 || judged.NodeTimeScale() > 1 {
		parallel = 1
	}
	run(ctx, []target{local{judged, bat.DefaultTimeout, judged.TimeScale}}, tests, options{parallel: parallel}, callback(ended))
	return nil
}

type callback func(bat.Outcome)

func (callback) began(entry)           {}
func (c callback) ended(o bat.Outcome) { c(o) }
