package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// progress is a line on a terminal that tells how far long work has come. Elsewhere it is silent.
type progress struct {
	out   io.Writer // nil is silent
	drawn time.Time
	log   io.Writer // for the reasons of waits that need a person
	told  string    // the last of them
}

// redraw is how long a line stays at least, so that people can read it.
const redraw = 100 * time.Millisecond

func newProgress(out io.Writer) *progress {
	if !terminal.Interactive(out) {
		return &progress{log: out}
	}
	return &progress{out: out, log: out}
}

// due says whether the line may be drawn again.
func (p *progress) due() bool { return p.out != nil && time.Since(p.drawn) >= redraw }

func (p *progress) draw(format string, args ...any) {
	p.drawn = time.Now()
	fmt.Fprintf(p.out, "\r\x1b[K"+format, args...)
}

// end leaves an empty line.
func (p *progress) end() {
	if !p.drawn.IsZero() {
		fmt.Fprint(p.out, "\r\x1b[K")
	}
}

// Show implements imageupload.Meter.
func (p *progress) Show(doing string, done, total int64) {
	switch {
	case !p.due():
	case total == 0:
		p.draw("%s: %s", doing, nouns.Size(done))
	default:
		p.draw("%s: %d%% of %s", doing, 100*done/total, nouns.Size(total))
	}
}

// Clear implements imageupload.Meter.
func (p *progress) Clear() { p.end() }

// announce prints a reason that needs a person once and in full, even without a terminal.
func (p *progress) announce(subject, reason string) {
	if reason != p.told {
		p.end()
		p.told = reason
		tell(p.log, "%s: %s", subject, terminal.Printable(reason))
	}
}
