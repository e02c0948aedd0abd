package container

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
)

var _ driver.TimedLogger = (*Driver)(nil)

// TimedLogs implements driver.TimedLogger. A follower sees a line only when it is finished, because
// the engine gives it its time then.
func (d *Driver) TimedLogs(ctx context.Context, id string, q driver.LogQuery, emit func([]driver.LogChunk) error) error {
	var last string // time of the last record
	return d.logs.read(ctx, id, q, func(s *screen, u update) error {
		var chunks []driver.LogChunk
		var text []byte
		if u.missed {
			text = s.missed()
		}
		for i, r := range u.records {
			if s.midLine && r.time != last { // the last line of a run, or the other stream's
				text = append(text, s.shown([]byte("\n"))...)
			}
			chunks = append(chunks, driver.LogChunk{Time: r.parsedTime(), Text: append(text, s.add(u.records[i:i+1], u.after)...)})
			text, last = nil, r.time
		}
		if len(chunks) > 0 {
			chunks[0].Rotated = u.doubtful && !u.missed
		}
		if !q.Follow {
			chunks = append(chunks, driver.LogChunk{Time: time.Now(), Text: s.unfinished(u.before, u.after)})
		}
		return emit(shim.LastChunks(chunks, u.lines))
	})
}

func (r record) parsedTime() time.Time {
	at, _ := time.Parse(time.RFC3339Nano, r.time)
	return at
}
