package logs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// Keep saves the end of an instance's log, before its carrier is removed. It may be repeated.
func (k *Keeper) Keep(ctx context.Context, live driver.TimedLogger, instance, tenant string) error {
	end, failure := k.lastLines(ctx, live, instance)
	if errors.Is(failure, cluster.ErrNotFound) { // it never had a carrier
		return nil
	}
	if failure != nil { // what was kept earlier must not pass for the end of the log
		if end, _ = k.lastLines(ctx, nil, instance); len(end) == 0 || string(end[len(end)-1].Text) == stream.Gap+"\n" {
			return failure
		}
		end = append(end, gapAt(end[len(end)-1].Time))
	}
	var text bytes.Buffer
	_ = NewStamper(&text, time.Time{}, true).Write(endOf(end))
	err := k.write(instance, tenant, text.Bytes())
	if err != nil {
		k.Drop(instance)
	}
	return errors.Join(failure, err)
}

// lastLines returns whole lines, and one more than is kept if the log has that many.
func (k *Keeper) lastLines(ctx context.Context, live driver.TimedLogger, instance string) ([]driver.LogChunk, error) {
	var text bytes.Buffer
	err := k.Read(ctx, live, instance, driver.LogQuery{Lines: maxLines + 1}, NewStamper(&text, time.Time{}, true).Write)
	return parse(append(text.Bytes(), '\n')), err
}

// endOf returns the last lines that are within the bounds, after a gap if there are more.
func endOf(all []driver.LogChunk) []driver.LogChunk {
	size := len(stream.Timestamp + stream.Gap + "\n")
	for n, line := range slices.Backward(all) {
		if size += len(stream.Timestamp) + len(line.Text); size > maxLogBytes || len(all)-n > maxLines {
			return append([]driver.LogChunk{gapAt(line.Time.Add(-1))}, all[n+1:]...)
		}
	}
	return all
}

// errReplaced ends a read whose carrier is being removed. Its reader continues with a new request,
// which finds the remaining lines among the kept ones.
var errReplaced = errors.New("the carrier was replaced")

// Read emits an instance's kept lines, and then those of its carrier. Every line keeps its time.
// live is nil if the node no longer has the instance. ErrNotFound: it has neither kind of line.
func (k *Keeper) Read(ctx context.Context, live driver.TimedLogger, instance string, q driver.LogQuery, emit func([]driver.LogChunk) error) error {
	r := reading{keeper: k, instance: instance, lines: q.Lines, emit: emit}
	err := fmt.Errorf("%w: the node does not have the log of instance %.36s", cluster.ErrNotFound, instance)
	if live != nil {
		err = live.TimedLogs(ctx, instance, q, r.next)
	}
	switch {
	case r.replaced:
		return nil
	case !r.begun && (err == nil || errors.Is(err, cluster.ErrNotFound) && k.fileOf(instance) != nil):
		return r.next(nil)
	}
	return err
}

// reading joins the kept lines with the carrier's. It loads them only after the first look at the
// carrier, because a carrier that was replaced before that look has its lines in the file.
type reading struct {
	keeper   *Keeper
	instance string
	lines    int
	emit     func([]driver.LogChunk) error

	begun, replaced bool
	file            *file
	// Until the carrier is removed it repeats the kept lines, of which newest is the latest time.
	// It is zero once the carrier has a later line.
	newest  time.Time
	midLine bool
}

func (r *reading) next(chunks []driver.LogChunk) error {
	f := r.keeper.fileOf(r.instance)
	if r.replaced = r.begun && f != nil && f != r.file; r.replaced {
		return errReplaced
	}
	var out []driver.LogChunk
	if !r.begun && f != nil {
		text, err := os.ReadFile(r.keeper.path(f))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: the node cannot read the kept log: %w", cluster.ErrUnavailable, errors.Unwrap(err))
		}
		out = parse(text)
		for _, line := range out {
			if line.Time.After(r.newest) {
				r.newest = line.Time
			}
		}
	}
	for _, chunk := range chunks {
		out = r.appendNew(out, chunk)
	}
	if !r.begun {
		r.begun, r.file, out = true, f, shim.LastChunks(out, r.lines)
	}
	return r.emit(out)
}

// appendNew appends what a chunk of the carrier has beyond the kept lines.
func (r *reading) appendNew(out []driver.LogChunk, chunk driver.LogChunk) []driver.LogChunk {
	for line := range lines([]driver.LogChunk{chunk}) {
		if r.newest.IsZero() || !r.midLine && line.Time.After(r.newest) {
			if r.newest = (time.Time{}); line.Rotated {
				out = append(out, gapAt(line.Time.Add(-1))) // not for a reader that resumes at the line
			}
			return append(out, chunk)
		}
		chunk.Text, r.midLine = chunk.Text[len(line.Text):], !finished(line)
	}
	return out
}
