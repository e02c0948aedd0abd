package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// progress shows long work on standard error. On a terminal it draws a tree and redraws the current
// phase in place; elsewhere it prints a line for each event.
type progress struct {
	mu     sync.Mutex
	out    io.Writer
	height func() int // of the terminal; nil: plain lines

	began time.Time
	phase *part // the current one
	drawn int   // lines of it on the terminal, the cursor behind the last one

	stop chan struct{}
	done sync.WaitGroup
}

func newProgress(out io.Writer, began time.Time) *progress {
	p := &progress{out: out, began: began, stop: make(chan struct{})}
	if screen, err := terminal.OpenScreen(terminal.Streams{Out: out}, false); err == nil && os.Getenv("TERM") != "dumb" {
		p.height = func() int {
			_, height := screen.Size()
			return height
		}
		p.done.Go(p.animate)
	}
	return p
}

// animate updates the times of running phases and tasks.
func (p *progress) animate() {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-p.stop:
			return
		case <-tick.C:
			p.mu.Lock()
			p.draw()
			p.mu.Unlock()
		}
	}
}

func (p *progress) event(e instance.Event) {
	if e.Kind == instance.Message || e.Kind == instance.Remark {
		e.Kind, e.Text = instance.Message, pasteable(e.Text)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.height == nil {
		p.plain(e)
	}
	p.take(e)
	p.draw()
}

// take applies an event to the tree.
func (p *progress) take(e instance.Event) {
	if e.Kind == instance.PhaseBegins {
		p.settle(e.Time, false)
		p.phase = &part{name: e.Text, since: e.Time}
		return
	}
	if p.phase == nil {
		if p.height != nil {
			fmt.Fprintln(p.out, e.Text)
		}
		return
	}
	task := p.phase.running()
	switch e.Kind {
	case instance.PhaseNote:
		p.phase.note = e.Text
	case instance.TaskBegins:
		if task != nil {
			task.end(e.Time, false)
		}
		p.phase.parts = append(p.phase.parts, &part{name: e.Text, since: e.Time})
	case instance.TaskSucceeded, instance.TaskFailed:
		if task != nil {
			task.end(e.Time, e.Kind == instance.TaskFailed)
		}
	case instance.Message:
		p.phase.parts = append(p.phase.parts, &part{name: e.Text, said: true})
	case instance.LogTail:
		p.phase.log = append(p.phase.log, strings.Split(e.Text, "\n")...)
	}
}

// settle ends the current phase and prints it for the last time.
func (p *progress) settle(at time.Time, failed bool) {
	if p.phase == nil {
		return
	}
	p.phase.end(at, failed)
	if p.height != nil {
		fmt.Fprintf(p.out, "%s%s\n", p.erased(), strings.Join(p.phase.lines(at, ""), "\n"))
	} else {
		p.line(at, "%s: %s (%s)", p.phase.name, verdict(failed), seconds(p.phase.took))
	}
	p.phase = nil
}

func verdict(failed bool) string {
	if failed {
		return "FAILED"
	}
	return "ok"
}

// plain prints an event. It must be called before take.
func (p *progress) plain(e instance.Event) {
	switch e.Kind {
	case instance.PhaseBegins:
		p.settle(e.Time, false)
		p.line(e.Time, "%s", e.Text)
	case instance.PhaseNote:
		if p.phase == nil || isNews(p.phase.note, e.Text) {
			p.line(e.Time, "  %s", e.Text)
		}
	case instance.TaskSucceeded, instance.TaskFailed:
		var took time.Duration
		if p.phase != nil && p.phase.running() != nil {
			took = e.Time.Sub(p.phase.running().since)
		}
		p.line(e.Time, "  %s: %s (%s)", e.Text, verdict(e.Kind == instance.TaskFailed), seconds(took))
	case instance.LogTail:
		for line := range strings.SplitSeq(e.Text, "\n") {
			p.line(e.Time, "    %s", line)
		}
	default:
		p.line(e.Time, "  %s", e.Text)
	}
}

// isNews reports whether two notes differ in more than their numbers, so that a download's progress
// does not fill a log.
func isNews(before, now string) bool {
	words := func(s string) string { return strings.Trim(digits.ReplaceAllString(s, ""), " ") }
	return words(before) != words(now)
}

var digits = regexp.MustCompile(`[0-9]+`)

func (p *progress) line(at time.Time, format string, args ...any) {
	fmt.Fprintf(p.out, "[%6s] %s\n", seconds(max(at.Sub(p.began), 0)), fmt.Sprintf(format, args...))
}

// aside erases the tree, so that write can print.
func (p *progress) aside(write func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprint(p.out, p.erased())
	write()
}

// close ends the display. The error itself is shown by the caller.
func (p *progress) close(err error) {
	close(p.stop)
	p.done.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settle(time.Now(), err != nil)
}

// These are control sequences that all terminals know (ECMA-48; DECAWM).
const (
	eraseBelow = "\r\x1b[J"
	up         = "\x1b[%dA"
	noWrap     = "\x1b[?7l" // what is too long for a line is cut, so that each has one
	wrap       = "\x1b[?7h"
)

// erased returns the sequence that erases the current phase.
func (p *progress) erased() string {
	lines := p.drawn
	p.drawn = 0
	switch lines {
	case 0:
		return ""
	case 1:
		return eraseBelow
	}
	return fmt.Sprintf(up, lines-1) + eraseBelow
}

// draw draws the current phase. If it is taller than the terminal, its first and last lines are
// shown.
func (p *progress) draw() {
	if p.height == nil || p.phase == nil {
		return
	}
	lines := p.phase.lines(time.Now(), "")
	if most := cmp.Or(p.height(), 24) - 1; len(lines) > most && most > 1 {
		lines = append(lines[:1], lines[len(lines)-most+1:]...)
	}
	erased := p.erased()
	p.drawn = len(lines)
	fmt.Fprint(p.out, erased+noWrap+strings.Join(lines, "\n")+wrap)
}

func seconds(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
	return d.Round(time.Second).String()
}
