package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/url"
	"time"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/stream"
)

var errUntimedLine = failed(cluster.ErrInvalid, "a line of the log has no time; check that the program versions are compatible")

// LogLine is a line of a log, without its newline. A line of more than 64 KiB comes in pieces.
type LogLine struct {
	Time time.Time
	Text string
}

// LogCursor reads an instance's log over any number of requests, and returns each line once.
type LogCursor struct {
	Instance string    // id
	Tail     int       // of the first request; negative is all
	Since    time.Time // of the first request
	// Log, if set, is the id of an [api.Log], and replaces Instance. The cursor then also reads
	// what the node has kept of replaced containers, and returns the line [stream.Gap] if the node
	// has dropped the line at its position.
	Log string

	// A node begins at the first line that is not older than since. So the position is the newest
	// time so far, and the number of bytes read from the start of the first line with that time.
	begun   bool
	newest  time.Time
	offset  int
	midLine bool
	last    time.Time // of the last line
}

// LogPosition is the place in a log up to which a cursor has returned lines.
type LogPosition struct {
	Time    time.Time `json:"time,omitzero"`
	Offset  int       `json:"offset,omitempty"`
	MidLine bool      `json:"mid_line,omitempty"`
}

// Position returns the cursor's position. While Read emits a line, it is the one after that line.
func (l *LogCursor) Position() LogPosition { return LogPosition{l.newest, l.offset, l.midLine} }

// Resume continues at the position of another cursor of the same log.
func (l *LogCursor) Resume(p LogPosition) {
	l.begun, l.newest, l.last, l.offset, l.midLine = true, p.Time, p.Time, p.Offset, p.MidLine
}

// LogMode says how far a LogCursor reads.
type LogMode int

// Modes of reading.
const (
	WholeLog      LogMode = iota // all that was printed so far
	FinishedLines                // the same without an unfinished last line
	FollowLog                    // until the instance exits
)

// Read calls emit for the lines that it has not returned yet. After an error it can be called
// again.
func (l *LogCursor) Read(ctx context.Context, c *Client, mode LogMode, emit func(LogLine)) error {
	logs := Logs{Tail: l.Tail, Since: l.Since, Follow: mode == FollowLog, Timestamps: true}
	if l.begun {
		logs.Tail, logs.Since = -1, l.newest
	} else if l.Tail == 0 { // the last line gives the position
		logs.Tail, logs.Follow = 1, false
		return l.request(ctx, c, logs, FinishedLines, func(LogLine) {})
	}
	return l.request(ctx, c, logs, mode, emit)
}

func (l *LogCursor) request(ctx context.Context, c *Client, logs Logs, mode LogMode, emit func(LogLine)) error {
	r, w := io.Pipe()
	defer r.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	path := "instances/" + url.PathEscape(l.Instance) + "/logs"
	if l.Log != "" {
		path = "logs/" + url.PathEscape(l.Log) + "/text"
	}
	go func() { w.CloseWithError(c.copyLog(ctx, path, logs, w)) }()
	err := l.parse(bufio.NewReaderSize(r, 64<<10), mode, emit)
	if err != io.EOF {
		return err
	}
	if !l.begun { // the log is empty so far
		l.begun, l.newest = true, l.Since
	}
	return nil
}

// parse returns io.EOF at the end of a complete response.
func (l *LogCursor) parse(in *bufio.Reader, mode LogMode, emit func(LogLine)) error {
	const stampSize = len(stream.Timestamp)
	first, err := in.Peek(stampSize)
	if err == io.EOF && l.Log != "" && l.offset > 0 { // even the last line that was read is gone
		l.offset, l.midLine = 0, false
		emit(LogLine{l.newest.Add(1), stream.Gap})
	}
	if err != nil {
		return err
	}
	at, _ := time.Parse(stream.Timestamp, string(first))
	lost := l.offset > 0 && !at.Equal(l.newest) // that line has been rotated away
	if !lost {
		if _, err := in.Discard(l.offset); err != nil {
			return err
		}
	}
	for {
		text, err := readPiece(in)
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) && (err != io.EOF || len(text) == 0) {
			return err
		}
		size, continues := len(text), l.midLine && !lost
		if !continues {
			var failure error
			if l.last, failure = time.Parse(stream.Timestamp, string(text[:min(size, stampSize)])); failure != nil {
				return errUntimedLine
			}
			text = text[stampSize:]
		}
		held := err == io.EOF && mode == FinishedLines
		if held && (l.begun || l.Tail < 0) {
			return err // its time may be the present, and so later than that of an unread line
		}
		if lost {
			l.offset, l.midLine, lost = 0, false, false
			if l.Log != "" && string(text) != stream.Gap+"\n" {
				emit(LogLine{l.last.Add(-1), stream.Gap})
			}
		}
		if !l.begun || l.last.After(l.newest) {
			l.begun, l.newest, l.offset = true, l.last, 0
		}
		if held {
			return err
		}
		l.offset, l.midLine = l.offset+size, err != nil
		if !l.midLine {
			text = text[:len(text)-1]
		}
		if !continues || len(text) > 0 {
			emit(LogLine{l.last, string(text)})
		}
	}
}

// readPiece is like ReadSlice for a newline, but does not split a long line inside a character.
func readPiece(in *bufio.Reader) (piece []byte, err error) {
	for searched := 0; err == nil; searched = len(piece) {
		piece, err = in.Peek(max(in.Buffered(), searched+1))
		if end := bytes.IndexByte(piece[searched:], '\n'); end >= 0 {
			piece, err = piece[:searched+end+1], nil
			break
		}
	}
	if errors.Is(err, bufio.ErrBufferFull) {
		for at := len(piece) - (utf8.UTFMax - 1); at < len(piece); at++ {
			if !utf8.FullRune(piece[at:]) {
				piece = piece[:at]
			}
		}
	}
	_, _ = in.Discard(len(piece)) // which is buffered
	return piece, err
}
