package display

import (
	"fmt"
	"io"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Progress is a line on a terminal that shows the progress of long work. Elsewhere it is silent.
type Progress struct {
	out   io.Writer // nil is silent
	drawn time.Time
	log   io.Writer // for the reasons of waits that need a person
	told  string    // the last of them
}

// redraw is how long a line stays at least, so that people can read it.
const redraw = 100 * time.Millisecond

// NewProgress returns a line that is visible if out is a terminal.
func NewProgress(out io.Writer) *Progress {
	if !terminal.Interactive(out) {
		return &Progress{log: out}
	}
	return OnTerminal(out)
}

// OnTerminal returns a visible line.
func OnTerminal(out io.Writer) *Progress { return &Progress{out: out, log: out} }

// Visible reports whether the line is on a terminal.
func (p *Progress) Visible() bool { return p.out != nil }

// Due says whether the line may be drawn again.
func (p *Progress) Due() bool { return p.out != nil && time.Since(p.drawn) >= redraw }

// Draw replaces the text of a visible line.
func (p *Progress) Draw(format string, args ...any) {
	p.drawn = time.Now()
	fmt.Fprintf(p.out, "\r\x1b[K"+format, args...)
}

// End leaves an empty line.
func (p *Progress) End() {
	if !p.drawn.IsZero() {
		fmt.Fprint(p.out, "\r\x1b[K")
	}
}

// Show implements imageupload.Meter.
func (p *Progress) Show(doing string, done, total int64) {
	switch {
	case !p.Due():
	case total == 0:
		p.Draw("%s: %s", doing, nouns.Size(done))
	default:
		p.Draw("%s: %d%% of %s", doing, 100*done/total, nouns.Size(total))
	}
}

// Clear implements imageupload.Meter.
func (p *Progress) Clear() { p.End() }

// Announce prints a reason that needs a person once and in full, even without a terminal.
func (p *Progress) Announce(subject, reason string) {
	if reason != p.told {
		p.End()
		p.told = reason
		Tell(p.log, "%s: %s", subject, terminal.Printable(reason))
	}
}
