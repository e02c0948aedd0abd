package launcher

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

func timedLogs(ctx context.Context, d driver.Driver, id string, logs payload.TimedLogs, w io.Writer) error {
	logger, able := d.(driver.TimedLogger)
	if !able {
		return fmt.Errorf("%w: instances of kind %s keep no log", cluster.ErrInvalid, d.Kind())
	}
	q := driver.LogQuery{Lines: logs.Lines, Follow: logs.Follow}
	if logs.Since != 0 {
		q.Since = time.Unix(0, logs.Since)
	}
	s := &stamper{out: bufio.NewWriterSize(w, stream.MaxData), since: q.Since, stamps: logs.Timestamps}
	return logger.TimedLogs(ctx, id, q, s.write)
}

// stamper writes a log from its first line that is not older than since. Later lines are written
// whatever their time, so that a clock that was set back loses none.
type stamper struct {
	out    *bufio.Writer
	since  time.Time
	stamps bool

	begun, midLine bool
}

func (s *stamper) write(chunks []driver.LogChunk) error {
	for _, chunk := range chunks {
		rest := len(chunk.Text)
		for line := range bytes.Lines(chunk.Text) {
			// The lines of a chunk get different times, so that a reader can resume at any of them.
			rest -= len(line)
			if at := chunk.Time.Add(-time.Duration(rest)); !s.midLine {
				if s.begun = s.begun || !at.Before(s.since); s.begun && s.stamps {
					s.out.Write(at.UTC().AppendFormat(s.out.AvailableBuffer(), stream.Timestamp))
				}
			}
			if s.midLine = line[len(line)-1] != '\n'; s.begun {
				s.out.Write(line)
			}
		}
	}
	return s.out.Flush()
}
