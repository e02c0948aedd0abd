package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/sudo"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var (
	errFailed      = errors.New("failed")
	errInterrupted = errors.New("interrupted")
	errReported    = terminal.Silent(errFailed)
)

// gate runs the tests of a plan, decides whether the run passed, and keeps the reports up to date.
type gate struct {
	*command
	reporter // of progress

	planned  []entry // the tests that the reports list
	outcomes map[string]bat.Outcome
	result   result

	logs    string // the directory with the logs of the VMs, once they start
	stopVMs func()
}

// judge runs the tests. Whatever happens, it writes the reports.
func (c *command) judge(ctx context.Context) error {
	g := &gate{command: c, reporter: silent{}, outcomes: map[string]bat.Outcome{}}
	g.result.started = time.Now()
	g.result.host, _ = os.Hostname()
	g.note("bat.version", c.version)
	g.note("policy", c.policyFile)
	g.note("shard", c.choice.shard)
	g.checkpoint() // replaces the reports of an earlier run

	targets, err := g.setUp(ctx)
	if err != nil {
		if ctx.Err() != nil {
			err = errInterrupted
		}
		g.collect("the run could not start")
		g.result.fail("Setup", err.Error())
		return errors.Join(g.concludeVMs(err), g.write())
	}
	if c.format == "text" {
		g.reporter = newText(c.streams.Out, c.streams.Err, c.verbose, len(selected(g.planned)))
	}
	g.runTests(ctx, targets)
	err = g.verdict(ctx)
	if c.format == "text" {
		fmt.Fprintln(c.streams.Out, summary(g.result.outcomes))
	}
	return errors.Join(g.concludeVMs(err), g.write())
}

func (g *gate) note(name, value string) {
	if value != "" {
		g.result.properties = append(g.result.properties, bat.Property{Name: name, Value: value})
	}
}

func (g *gate) setUp(ctx context.Context) (_ []target, err error) {
	inVMs := g.vms.count != ""
	if g.gated {
		if g.options.policy, err = loadPolicy(g.policyFile, g.suites); err != nil {
			return nil, err
		}
	} else if inVMs { // the VMs have everything that the tests need
		g.options.policy = &policy{file: "--vms"}
	}
	var h host
	if inVMs {
		if h, err = g.examineHost(ctx); err != nil {
			return nil, err
		}
		g.choice.quick = g.choice.quick || h.emulates() && !g.gated && g.choice.isDefault()
		if h.emulates() && !g.parallelSet {
			g.options.parallel = emulatedParallel
		}
	}
	chosen, err := g.choice.from(g.suites)
	if err != nil {
		return nil, err
	}
	all, _ := g.choice.plan(g.suites) // from has checked the flags
	// Without a policy, nobody expects the tests that --suite and --run did not ask for.
	g.planned = slices.DeleteFunc(all, func(e entry) bool { return !g.gated && (e.excludedBy == "--suite" || e.excludedBy == "--run") })
	if inVMs {
		return g.openVMs(ctx, h, chosen)
	}
	cluster, err := g.openLocal(ctx, chosen, g.note)
	return []target{cluster}, err
}

// leftOut reports whether a flag has left out a test.
func (g *gate) leftOut(name string) bool {
	return slices.ContainsFunc(g.planned, func(e entry) bool { return e.name() == name && e.excludedBy != "" })
}

func (g *gate) runTests(ctx context.Context, targets []target) {
	forbidden, slow := false, 0
	for _, e := range g.planned {
		if e.excludedBy == "" {
			continue
		}
		outcome := e.outcome(bat.Skipped, "left out by "+e.excludedBy)
		if g.gated {
			outcome = g.options.policy.apply(outcome)
		}
		forbidden = forbidden || outcome.Status == bat.Failed
		if g.outcomes[e.name()] = outcome; e.excludedBy == "--quick" && outcome.Status == bat.Skipped {
			slow++
		} else {
			g.reporter.ended(outcome)
		}
	}
	g.checkpoint()
	if !forbidden || !g.options.failFast {
		run(ctx, targets, selected(g.planned), g.options, recorder{g})
	}
	for _, on := range targets {
		problem := "Cleanup"
		if on.lost() {
			problem = "VM"
		}
		if err := on.finish(ctx); err != nil {
			g.result.fail(problem, err.Error())
		}
	}
	if slow > 0 {
		fmt.Fprintf(g.streams.Err, "This was a quick run, which left out %d of %d tests; bat's option --run . runs all.\n", slow, len(g.planned))
	}
}

// recorder saves each outcome as it arrives.
type recorder struct{ *gate }

func (r recorder) ended(o bat.Outcome) {
	r.reporter.ended(o)
	r.outcomes[o.Name()] = o
	r.checkpoint()
}

// collect lists all planned tests in the result. Those without an outcome get a reason.
func (g *gate) collect(reason string) {
	g.result.outcomes, g.result.finished = nil, time.Now()
	for _, e := range g.planned {
		outcome, found := g.outcomes[e.name()]
		if !found {
			outcome = e.outcome(bat.NotRun, reason)
		}
		g.result.outcomes = append(g.result.outcomes, outcome)
	}
}

// verdict completes the result, and returns why the run did not pass.
func (g *gate) verdict(ctx context.Context) error {
	if ctx.Err() != nil {
		g.collect("interrupted")
		err := fmt.Errorf("%w: %d of %d tests were not run", errInterrupted, count(g.result.outcomes, bat.NotRun), len(g.planned))
		g.result.fail("Finished", err.Error())
		return err
	}
	if g.options.failFast {
		g.collect("stopped by --fail-fast")
	} else {
		g.collect("no VM was left")
	}
	outcomes := g.result.outcomes
	var reasons []string
	if failed := count(outcomes, bat.Failed); failed > 0 {
		reasons = append(reasons, fmt.Sprintf("%d of %d tests failed: %s", failed, len(outcomes), failures(outcomes)))
	} else if n := count(outcomes, bat.NotRun); n > 0 {
		g.result.fail("Finished", fmt.Sprintf("%d of %d tests were not run", n, len(outcomes)))
	} else if count(outcomes, bat.Passed) == 0 {
		g.result.fail("Coverage", "every test was skipped, so the run proved nothing")
	}
	if stale := g.options.policy.stale(outcomes); len(stale) > 0 {
		g.result.fail("Policy", strings.Join(stale, "; "))
	}
	for _, problem := range g.result.problems {
		reasons = append(reasons, problem.Reason)
	}
	if len(reasons) > 0 {
		return failure(strings.Join(reasons, "; "))
	}
	return nil
}

// failure is why a complete run did not pass.
type failure string

func (f failure) Error() string { return string(f) }
func (failure) Unwrap() error   { return errFailed }

// failures names the first few failed tests.
func failures(outcomes []bat.Outcome) string {
	const most = 5
	var names []string
	for _, o := range outcomes {
		if o.Status == bat.Failed {
			names = append(names, o.Name())
		}
	}
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// checkpoint writes the report files as a failed run, which is what remains if bat is killed.
func (g *gate) checkpoint() {
	g.collect("the run did not finish")
	partial := g.result
	partial.problems = nil
	partial.fail("Finished", "the run did not finish: it is still in progress, or was killed")
	for format, file := range g.files {
		if *file != "" && rewritable(*file) {
			_ = save(*file, format, partial) // write reports the error
		}
	}
}

func (g *gate) write() error {
	var problems []error
	if report, found := reports[g.format]; found {
		problems = append(problems, report.write(g.streams.Out, g.result))
	}
	for format, file := range g.files {
		if *file != "" {
			problems = append(problems, save(*file, format, g.result))
		}
	}
	return errors.Join(problems...)
}

// save replaces a regular file atomically where its directory allows that.
func save(name, format string, r result) error {
	var text bytes.Buffer
	if err := reports[format].write(&text, r); err != nil {
		return err
	}
	if rewritable(name) && statefile.Write(name, text.Bytes(), false) == nil {
		sudo.GiveToCaller(name)
		return os.Chmod(name, 0o644) // CI uploads it as another user than root
	}
	if err := os.WriteFile(name, text.Bytes(), 0o666); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}
