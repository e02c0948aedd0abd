package logs

import (
	"bufio"
	"bytes"
	"io"
	"iter"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// lines yields the lines of chunks. The first and last of a chunk may be parts of a line. Those of
// one chunk get different times, so that a reader can resume at any of them.
func lines(chunks []driver.LogChunk) iter.Seq[driver.LogChunk] {
	return func(yield func(driver.LogChunk) bool) {
		for _, chunk := range chunks {
			rest, rotated := len(chunk.Text), chunk.Rotated
			for line := range bytes.Lines(chunk.Text) {
				rest -= len(line)
				if !yield(driver.LogChunk{Time: chunk.Time.Add(-time.Duration(rest)), Text: line, Rotated: rotated}) {
					return
				}
				rotated = false
			}
		}
	}
}

func finished(line driver.LogChunk) bool { return bytes.HasSuffix(line.Text, []byte("\n")) }

// gapAt returns the line that stands for lost output.
func gapAt(at time.Time) driver.LogChunk {
	return driver.LogChunk{Time: at, Text: []byte(stream.Gap + "\n")}
}

// Stamper writes a log from its first line that is not older than a given time. Later lines are
// written whatever their time, so that a clock that was set back loses none.
type Stamper struct {
	out    *bufio.Writer
	since  time.Time
	stamps bool

	begun, midLine bool
}

// NewStamper returns a stamper. With stamps, it begins each line with its time.
func NewStamper(w io.Writer, since time.Time, stamps bool) *Stamper {
	return &Stamper{out: bufio.NewWriterSize(w, stream.MaxData), since: since, stamps: stamps}
}

// Write writes the next chunks of the log.
func (s *Stamper) Write(chunks []driver.LogChunk) error {
	for line := range lines(chunks) {
		if !s.midLine {
			if s.begun = s.begun || !line.Time.Before(s.since); s.begun && s.stamps {
				s.out.Write(line.Time.UTC().AppendFormat(s.out.AvailableBuffer(), stream.Timestamp))
			}
		}
		if s.midLine = !finished(line); s.begun {
			s.out.Write(line.Text)
		}
	}
	return s.out.Flush()
}

// parse reads the finished lines that a Stamper has written, up to the first damaged one.
func parse(text []byte) (parsed []driver.LogChunk) {
	const size = len(stream.Timestamp)
	for line := range bytes.Lines(text) {
		at, err := time.Parse(stream.Timestamp, string(line[:min(size, len(line))]))
		if err != nil || line[len(line)-1] != '\n' {
			break
		}
		parsed = append(parsed, driver.LogChunk{Time: at, Text: line[size:]})
	}
	return parsed
}
