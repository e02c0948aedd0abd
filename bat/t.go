package bat

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// T is a running test. Its methods may be called from several goroutines; those that end the test
// (Fatalf, Skipf, and the helpers that say so) only from the test's own.
type T struct {
	Cluster *Cluster
	Kind    cluster.Kind    // of the instances that the test is about
	Storage cluster.Storage // of its volumes

	disruptive  bool // the test is marked so
	started     time.Time
	interrupted func() bool // reports whether the run was interrupted

	mu        sync.Mutex
	over      bool // later output of a hung test is ignored
	status    Status
	reason    string
	cause     error
	log       []string
	unchecked []string
	cleanups  []func(context.Context)
	tenants   []string // ids, for diagnostics
}

func newT(c *Cluster, kind cluster.Kind, interrupted func() bool) *T {
	return &T{Cluster: c, Kind: cmp.Or(kind, cluster.KindContainer), Storage: cluster.StorageLocal, started: time.Now(), interrupted: interrupted, status: Passed}
}

// Logf adds a line to the test's log.
func (t *T) Logf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.note(fmt.Sprintf(format, args...))
}

// NotCheckedf records that the test leaves out a check, and why. The test can still pass, and every
// report shows the omission.
func (t *T) NotCheckedf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if text := fmt.Sprintf(format, args...); !t.over && !slices.Contains(t.unchecked, text) {
		t.note("not checked: " + text)
		t.unchecked = append(t.unchecked, text)
	}
}

func (t *T) note(text string) {
	if !t.over {
		t.log = append(t.log, fmt.Sprintf("%7.2f s  %s", time.Since(t.started).Seconds(), strings.TrimRight(text, "\n")))
	}
}

// Errorf fails the test and continues. Errors after an interrupt do not count as failures.
func (t *T) Errorf(format string, args ...any) { t.fail(nil, fmt.Sprintf(format, args...)) }

func (t *T) fail(cause error, text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.note("FAILED: " + text)
	switch {
	case t.over || t.status == Failed || t.status == NotRun:
	case t.interrupted():
		t.status, t.reason = NotRun, "interrupted"
	default:
		t.status, t.reason, t.cause = Failed, text, cause
	}
}

// Fatalf fails the test and ends it.
func (t *T) Fatalf(format string, args ...any) {
	t.Errorf(format, args...)
	runtime.Goexit()
}

// Skipf ends the test as skipped.
func (t *T) Skipf(format string, args ...any) {
	t.mu.Lock()
	if text := fmt.Sprintf(format, args...); !t.over && t.status == Passed {
		t.note("skipped: " + text)
		t.status, t.reason = Skipped, text
	}
	t.mu.Unlock()
	runtime.Goexit()
}

// Need fails and ends the test if err is not nil. doing describes the operation.
func (t *T) Need(err error, doing string, args ...any) {
	if err != nil {
		t.fail(err, fmt.Sprintf("%s: %v", fmt.Sprintf(doing, args...), err))
		runtime.Goexit()
	}
}

// Together runs tasks at the same time and returns when all have ended. If one of them fails the
// test, the test ends then.
func (t *T) Together(tasks ...func()) {
	var running []<-chan struct{}
	for _, task := range tasks {
		running = append(running, t.guard(task))
	}
	for _, done := range running {
		<-done
	}
	if t.failed() {
		runtime.Goexit()
	}
}

// Cleanup registers a function that runs with a fresh context after the test, last added first.
func (t *T) Cleanup(do func(ctx context.Context)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleanups = append(t.cleanups, do)
}

func (t *T) takeCleanups() []func(context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	taken := slices.Clone(t.cleanups)
	t.cleanups = nil
	slices.Reverse(taken)
	return taken
}

func (t *T) failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.status == Failed
}

// finish stops recording and returns the outcome.
func (t *T) finish() Outcome {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.over = true
	return Outcome{Status: t.status, Reason: t.reason, Cause: t.cause, Took: time.Since(t.started), Log: t.log, Unchecked: t.unchecked}
}
