package shim

import (
	"context"
	"io"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// TimedLogs is Logs with the times of driver.TimedLogger.
func (s Shim) TimedLogs(ctx context.Context, q driver.LogQuery, emit func([]driver.LogChunk) error) error {
	return s.read(ctx, q.Lines, q.Follow, func(file *os.File) ([]driver.LogChunk, error) {
		at, err := file.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		if info, err := file.Stat(); err != nil || info.Size() == at {
			return nil, err
		}
		marks, err := s.mark(file, at)
		if err != nil || len(marks) == 0 {
			return nil, err
		}
		text, err := io.ReadAll(io.LimitReader(file, marks[len(marks)-1].Size-at))
		var chunks []driver.LogChunk
		for _, m := range marks {
			if n := min(m.Size-at, int64(len(text))); n > 0 {
				chunks = append(chunks, driver.LogChunk{Time: time.Unix(0, m.Time), Text: text[:n]})
				text, at = text[n:], at+n
			}
		}
		return chunks, err
	}, emit)
}

// LastChunks returns the chunks with the last lines; all of them if the number is negative.
func LastChunks(chunks []driver.LogChunk, lines int) []driver.LogChunk {
	if lines < 0 {
		return chunks
	}
	var text []byte
	for _, chunk := range chunks {
		text = append(text, chunk.Text...)
	}
	skip := len(text) - len(LastLines(text, lines))
	for len(chunks) > 0 && len(chunks[0].Text) <= skip {
		skip, chunks = skip-len(chunks[0].Text), chunks[1:]
	}
	if chunks = slices.Clone(chunks); len(chunks) > 0 {
		chunks[0].Text, chunks[0].Rotated = chunks[0].Text[skip:], chunks[0].Rotated && skip == 0
	}
	return chunks
}
