package screen

import (
	"context"
	"time"
)

// A Frame brings a viewer up to date. Lines keep their numbers when they scroll, so scrolling sends
// only the new ones and leaves a selection alone.
type Frame struct {
	First   int    `json:"first"`   // earlier lines were dropped
	End     int    `json:"end"`     // one more than the number of the last line
	Settled int    `json:"settled"` // lines before this one no longer change
	Lines   []Line `json:"lines"`   // those that are new or have changed
}

// A Line is one line of a screen or a log.
type Line struct {
	Number int    `json:"n"`
	HTML   string `json:"html"`
}

const (
	// frameInterval is the least time between two frames to one viewer.
	frameInterval = time.Second / 30
	// maxHistory bounds the HTML of a scrollback or a log, in bytes.
	maxHistory = 2 << 20
)

// history holds the newest of the lines that no longer change.
type history struct {
	limit int // lines
	first int // the number of lines[0]
	lines []string
	bytes int
}

func (h *history) end() int { return h.first + len(h.lines) }

func (h *history) add(line string) {
	h.lines = append(h.lines, line)
	h.bytes += len(line)
	for len(h.lines) > h.limit || h.bytes > maxHistory {
		h.bytes -= len(h.lines[0])
		h.lines[0] = ""
		h.lines = h.lines[1:]
		h.first++
	}
}

func (h *history) clear() { *h = history{limit: h.limit, first: h.end()} }

// A viewer remembers what one page has been sent.
type viewer struct {
	begun   bool
	first   int
	settled int      // the end of the history
	rows    []string // the lines after it
}

// next returns the frame that leads to a history and the changing rows after it, and whether that
// frame changes anything. It keeps rows.
func (v *viewer) next(h *history, rows []string) (Frame, bool) {
	frame := Frame{First: h.first, Settled: h.end(), End: h.end() + len(rows), Lines: []Line{}}
	for n := max(h.first, v.settled); n < frame.End; n++ {
		var line string
		if n < h.end() {
			line = h.lines[n-h.first]
		} else {
			line = rows[n-h.end()]
		}
		if old := n - v.settled; old >= len(v.rows) || v.rows[old] != line {
			frame.Lines = append(frame.Lines, Line{n, line})
		}
	}
	changed := !v.begun || len(frame.Lines) > 0 || v.first != frame.First || v.settled != frame.Settled || len(v.rows) != len(rows)
	*v = viewer{begun: true, first: h.first, settled: h.end(), rows: rows}
	return frame, changed
}

// A signal wakes all who wait for it. Its owner's mutex guards it.
type signal struct{ c chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) raise() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// A source has lines to show.
type source interface {
	// frame returns v.next, and a channel that is closed at the next change, or nil after the last.
	frame(v *viewer) (frame Frame, changed bool, more <-chan struct{})
}

// watch sends a source's frames until it ends: at once after a quiet time, and otherwise thirty
// times a second. A slow viewer gets fewer frames, and delays nobody else.
func watch(ctx context.Context, s source, pay account, send func(Frame) error) error {
	for v := new(viewer); ; {
		began := time.Now()
		frame, changed, more := s.frame(v)
		cost := time.Since(began)
		if changed {
			if err := send(frame); err != nil {
				return err
			}
		}
		if more == nil {
			return nil
		}
		for _, line := range frame.Lines {
			cost += time.Duration(len(line.HTML)) * sendCost
		}
		pause := pay(cost)
		if changed {
			pause = max(pause, frameInterval-time.Since(began))
		}
		if err := sleep(ctx, pause); err != nil {
			return err
		}
		select {
		case <-more:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
