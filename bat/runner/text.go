package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const (
	second  = time.Second // how often the status line is redrawn
	silence = time.Minute // after which a log gets the status line
)

// text prints one line for each finished test, with details below a failure. On a terminal a status
// line shows the running tests. Without a terminal, the status line is written to log after each
// minute without output.
type text struct {
	out, log io.Writer
	verbose  bool
	live     bool
	total    int // of the tests that are to run

	mu      sync.Mutex // guards what follows, and out
	running []begun    // the first that began first
	done    int
	printed time.Time // when the last line was
	quit    func()    // ends the clock that runs while a test does
}

// begun is a test that runs.
type begun struct {
	name  string
	since time.Time
}

func newText(out, log io.Writer, verbose bool, total int) *text {
	return &text{out: out, log: log, verbose: verbose, total: total, printed: time.Now(), live: terminal.Interactive(out)}
}

func (t *text) began(e entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running = append(t.running, begun{e.name(), time.Now()})
	t.show()
	if len(t.running) == 1 {
		t.quit = t.tick()
	}
}

// tick shows what runs every second until the returned function is called, which holds mu.
func (t *text) tick() (quit func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		ticker := time.NewTicker(second)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			t.mu.Lock()
			if ctx.Err() == nil {
				t.show()
			}
			t.mu.Unlock()
		}
	}()
	return cancel
}

// clearLine goes to the line's beginning and empties it.
const clearLine = "\r\x1b[K"

// show writes the line of what runs: the test that has run longest, how many others run, and how
// many have ended. It fits 80 columns.
func (t *text) show() {
	if len(t.running) == 0 || !t.live && time.Since(t.printed) < silence {
		return
	}
	first, others := t.running[0], ""
	if more := len(t.running) - 1; more > 0 {
		others = fmt.Sprintf("  and %d more", more)
	}
	line := fmt.Sprintf("… %-42s %7.0f s%s  %d/%d", first.name, time.Since(first.since).Seconds(), others, t.done, t.total)
	if t.printed = time.Now(); t.live {
		fmt.Fprint(t.out, clearLine, line)
	} else {
		fmt.Fprintln(t.log, line)
	}
}

// finished takes a test from those that run.
func (t *text) finished(name string) {
	if t.printed = time.Now(); t.live {
		fmt.Fprint(t.out, clearLine)
	}
	at := slices.IndexFunc(t.running, func(b begun) bool { return b.name == name })
	if at < 0 { // it was left out
		return
	}
	if t.running, t.done = slices.Delete(t.running, at, at+1), t.done+1; len(t.running) == 0 {
		t.quit()
	}
}

var marks = map[bat.Status]string{bat.Passed: "✓", bat.Failed: "✗", bat.Skipped: "-", bat.NotRun: "·"}

func (t *text) ended(o bat.Outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.finished(o.Name())
	defer t.show()
	fmt.Fprintf(t.out, "%s %-42s %7.2f s", marks[o.Status], o.Name(), o.Took.Seconds())
	if o.Status != bat.Passed {
		reason, _, _ := strings.Cut(o.Reason, "\n")
		fmt.Fprintf(t.out, "  %s: %s", o.Status, reason)
	} else if len(o.Unchecked) > 0 {
		fmt.Fprintf(t.out, "  not checked: %s", strings.Join(o.Unchecked, "; "))
	}
	fmt.Fprintln(t.out)
	if errors.Is(o.Cause, errSkipped) {
		return
	}
	if t.verbose || o.Status == bat.Failed {
		t.section("", strings.Join(o.Log, "\n"))
	}
	if o.Status == bat.Failed {
		t.section("promised", o.Test.Summary+"\nexpected: "+o.Test.Expected)
		for _, artefact := range o.Artefacts {
			t.section(artefact.Name, artefact.Text)
		}
	}
}

// section shows a text below the line of its test.
func (t *text) section(name, text string) {
	if strings.TrimSpace(text) == "" {
		return
	}
	indent := "    "
	if name != "" {
		fmt.Fprintf(t.out, "  ── %s\n", name)
	}
	for line := range strings.Lines(strings.TrimRight(text, "\n") + "\n") {
		fmt.Fprint(t.out, indent, line)
	}
}

// silent reports nothing: the result is written as a whole.
type silent struct{}

func (silent) began(entry)       {}
func (silent) ended(bat.Outcome) {}
