package screen

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"regexp"
	"sync"
	"time"
	"unicode/utf8"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

const (
	// LogLines is how many lines of a log are shown.
	LogLines = 1000
	// maxLine is how many bytes of a line's text are shown and searched.
	maxLine = 8 << 10
	// maxRuns is how many changes of colour a line may have.
	maxRuns = 256
)

// A LogReader writes a log to w.
type LogReader func(ctx context.Context, w io.Writer) error

// ReadLog returns the last lines of a log; if find is not empty, the last that contain it in any
// case. With an error it returns what it has read.
func (b *Budget) ReadLog(ctx context.Context, tenant, find string, read LogReader) (Frame, error) {
	l := newLog(ctx, b.account(tenant))
	if find != "" {
		var err error
		if l.find, err = regexp.Compile("(?i)" + regexp.QuoteMeta(string(bytes.ToValidUTF8([]byte(find), []byte("\ufffd"))))); err != nil {
			return Frame{}, err
		}
	}
	err := read(ctx, l)
	frame, _, _ := l.frame(new(viewer))
	return frame, err
}

// FollowLog sends the lines of a log as they come, until read returns. The first frame has all that
// the log held at the start, so that a page can align it with the lines that it already shows.
func (b *Budget) FollowLog(ctx context.Context, tenant string, read LogReader, send func(Frame) error) error {
	ctx, cancel := context.WithCancel(ctx)
	l := newLog(ctx, b.account(tenant))
	result := make(chan error, 1)
	go func() {
		result <- read(ctx, l)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ended = true
		l.changed.raise()
	}()
	l.awaitBacklog()
	err := watch(ctx, l, l.pay, send)
	cancel()
	if failure := <-result; err == nil {
		return failure
	}
	return err
}

// awaitBacklog waits for the first output, and then for a pause in it. Nothing else marks where the
// old lines end.
func (l *log) awaitBacklog() {
	const pause, longest = 250 * time.Millisecond, 3 * time.Second
	var paused, late <-chan time.Time
	for {
		l.mu.Lock()
		more, begun, complete := l.changed.next(), l.begun, l.ended || l.history.end() >= LogLines
		l.mu.Unlock()
		if complete {
			return
		}
		if begun {
			if paused = time.After(pause); late == nil {
				late = time.After(longest)
			}
		}
		select {
		case <-more:
		case <-paused:
			return
		case <-late:
			return
		}
	}
}

// A log renders output line by line. It shows colours, and ignores all other escape sequences.
type log struct {
	ctx  context.Context
	pay  account
	find *regexp.Regexp // nil keeps all lines

	mu      sync.Mutex
	decoder *decoder
	history history
	pen     uv.Style
	begun   bool
	ended   bool
	changed signal

	// the unfinished line
	text     []byte
	runs     []run
	omitted  int  // characters beyond maxLine
	returned bool // after a carriage return, so that more text replaces the line
}

// A run is text of one style. It ends where the next begins.
type run struct {
	start int
	style uv.Style
}

func newLog(ctx context.Context, pay account) *log {
	l := &log{ctx: ctx, pay: pay, history: history{limit: LogLines}}
	l.decoder = newDecoder(ansi.Handler{
		Print: l.print,
		Execute: func(b byte) {
			switch b {
			case ansi.HT:
				l.print('\t')
			case ansi.CR:
				l.returned = true
			}
		},
		HandleCsi: func(cmd ansi.Cmd, params ansi.Params) {
			if cmd == 'm' {
				uv.ReadStyle(params, &l.pen)
				l.pen.Attrs &^= uv.AttrConceal
			}
		},
	})
	return l
}

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	began := time.Now()
	for line := range bytes.Lines(p) {
		l.decoder.write(line)
		if line[len(line)-1] == '\n' {
			l.decoder.parser.Reset() // an unterminated sequence must not hide later lines
			if html, shown := l.render(); shown {
				l.history.add(html)
			}
			l.clearLine()
		}
	}
	cost := time.Since(began) + time.Duration(len(p))*receiveCost
	l.begun = true
	l.changed.raise()
	l.mu.Unlock()
	return len(p), sleep(l.ctx, l.pay(cost))
}

func (l *log) clearLine() { l.text, l.runs, l.omitted, l.returned = l.text[:0], l.runs[:0], 0, false }

func (l *log) print(r rune) {
	if l.returned {
		l.clearLine()
	}
	if len(l.text) >= maxLine {
		l.omitted++
		return
	}
	if n := len(l.runs); n == 0 || n < maxRuns && l.runs[n-1].style != l.pen {
		l.runs = append(l.runs, run{len(l.text), l.pen})
	}
	l.text = utf8.AppendRune(l.text, r)
}

// render draws the unfinished line, unless a search leaves it out.
func (l *log) render() (html string, shown bool) {
	var matches [][]int
	if l.find != nil {
		if matches = l.find.FindAllIndex(l.text, maxRuns); matches == nil {
			return "", false
		}
	}
	var m markup
	for i, r := range l.runs {
		end := len(l.text)
		if i+1 < len(l.runs) {
			end = l.runs[i+1].start
		}
		plain := classes(r.style)
		for at := r.start; at < end; {
			class, stop := plain, end
			switch {
			case len(matches) == 0:
			case at < matches[0][0]:
				stop = min(end, matches[0][0])
			default:
				class, stop = " found", min(end, matches[0][1])
				if stop == matches[0][1] {
					matches = matches[1:]
				}
			}
			m.write(class, withoutExcessMarks(l.text[at:stop]))
			at = stop
		}
	}
	if l.omitted > 0 {
		m.write(" omitted", fmt.Sprintf(" … %d more characters in the download", l.omitted))
	}
	return m.finish(), true
}

// withoutExcessMarks bounds each character's combining marks, which browsers are slow to stack.
func withoutExcessMarks(text []byte) string {
	out := make([]byte, 0, len(text))
	for len(text) > 0 {
		var cluster []byte
		cluster, _, text = nextCluster(text)
		out = append(out, cluster...)
	}
	return string(out)
}

func (l *log) frame(v *viewer) (frame Frame, changed bool, more <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var rows []string
	if html, shown := l.render(); shown && html != "" {
		rows = []string{html}
	}
	if !l.ended {
		more = l.changed.next()
	}
	frame, changed = v.next(&l.history, rows)
	return frame, changed, more
}
