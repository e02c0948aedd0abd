package container

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/versions"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/wait"
)

// A follower polls the log, because the engine's own follow mode silently skips the files that were
// rotated away while its reader was slow.
const (
	followPace = 50 * time.Millisecond // between polls while there is output
	idlePace   = time.Second           // between polls otherwise; output ends this pause
)

// logReader reads the logs of a node's containers, and tracks their unfinished lines.
type logReader struct {
	*connection
	tails sync.Map // unfinished lines of running containers: a *tail by instance
}

// forget drops the unfinished lines of a deleted container.
func (l *logReader) forget(id string) { l.tails.Delete(id) }

// logConfig selects the engine's local driver, which keeps bytes as they are; json-file replaces
// invalid UTF-8. The engine reads each container's log with the driver that it was created with.
func logConfig(spec cluster.WorkloadSpec) container.LogConfig {
	size, files := logFileSize, logFiles
	if spec.OnExit == cluster.RunOnce {
		size, files = jobLogFileSize, jobLogFiles
	}
	return container.LogConfig{
		Type:   "local",
		Config: map[string]string{"max-size": size, "max-file": files, "compress": "false"},
	}
}

// fullLog is the least size of a log from which the engine has dropped a file.
func fullLog(config container.LogConfig) int {
	megabytes, _ := strconv.Atoi(strings.TrimSuffix(config.Config["max-size"], "m"))
	files, _ := strconv.Atoi(config.Config["max-file"])
	return (files - 1) * megabytes * 1e6
}

// Logs writes what the container printed on both streams, in the order in which the engine received
// it, including unfinished lines.
func (d *Driver) Logs(ctx context.Context, id string, lines int, follow bool, w io.Writer) error {
	whole, incomplete := lines == driver.WholeLog, false
	err := d.logs.read(ctx, id, driver.LogQuery{Lines: lines, Follow: follow}, func(s *screen, u update) (err error) {
		var text []byte
		if whole {
			incomplete = incomplete || u.missed || u.doubtful
		} else if u.missed {
			text = s.missed()
		}
		text = append(text, s.add(u.records, u.after)...)
		if u.quiet {
			text = append(text, s.unfinished(u.before, u.after)...)
		}
		if text = shim.LastLines(text, u.lines); len(text) > 0 {
			_, err = w.Write(text)
		}
		return err
	})
	if err == nil && incomplete {
		return driver.ErrLogIncomplete
	}
	return err
}

// update is what one look at a log found.
type update struct {
	records       []record
	lines         int           // how many of the last lines are wanted; negative is all
	before, after [2]unfinished // around reading the records
	missed        bool          // records before these were rotated away
	doubtful      bool          // they may have been: the log is full, and has no known position
	quiet         bool          // no record is about to come, so unfinished lines may be shown
}

func (l *logReader) read(ctx context.Context, id string, q driver.LogQuery, show func(*screen, update) error) error {
	err := (&follower{reader: l, id: id, show: show}).run(ctx, q)
	if cerrdefs.IsNotFound(err) {
		return fmt.Errorf("logs of instance %s: this node does not have its container: %w", id, cluster.ErrNotFound)
	}
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return classify("logs of instance "+id, err)
}

func (f *follower) run(ctx context.Context, q driver.LogQuery) error {
	if err := f.reader.ready(ctx); err != nil {
		return err
	}
	running, err := f.look(ctx)
	if err != nil {
		return err
	}
	before, _ := f.tail.now()
	count := 0
	if q.Lines >= 0 {
		count = q.Lines + 2 // the first line may be incomplete, and so may the last
	} else if !q.Since.IsZero() {
		count = 256
	}
	records, err := f.read(ctx, count, func(records []record) bool {
		// The times of the two streams are only roughly in order.
		return countLines(records) >= count && (q.Lines >= 0 || records[0].parsedTime().Before(q.Since.Add(-time.Second)))
	})
	if err != nil {
		return err
	}
	after, _ := f.tail.now()
	if err := f.show(&f.screen, update{records: records, lines: q.Lines, before: before, after: after, doubtful: f.doubtful(records), quiet: !q.Follow}); err != nil || !q.Follow {
		return err
	}
	f.at = endOf(records)
	for running && err == nil {
		running, err = f.poll(ctx)
	}
	if (cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err)) && q.Lines != driver.WholeLog {
		return nil // the container is being removed
	}
	return err
}

// follower reads one container's log for one user.
type follower struct {
	reader *logReader
	id     string
	show   func(*screen, update) error
	tail   *tail
	at     position
	screen screen
	fresh  int // records that the last poll found
	full   int // see fullLog
}

// doubtful reports whether output between the position and the records may have been dropped.
func (f *follower) doubtful(records []record) bool {
	return !f.at.within(records) && storedBytes(records) >= f.full
}

// look says whether the container runs. If it does not, its log is complete.
func (f *follower) look(ctx context.Context) (running bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	found, err := f.reader.engine().ContainerInspect(ctx, f.reader.name(f.id))
	if err != nil {
		return false, err
	}
	f.full = fullLog(found.HostConfig.LogConfig)
	// API 1.42 is Docker 23.
	f.screen.lacksNewlines = found.HostConfig.LogConfig.Type == "local" && versions.LessThan(f.reader.engine().ClientVersion(), "1.42")
	if f.tail = f.reader.tailOf(f.id); !found.State.Running {
		f.tail.awaitEnd(ctx)
	}
	return found.State.Running, nil
}

// read returns the end of the log. It asks for more records until it has enough, or all. A count of
// 0 asks for all at once.
func (f *follower) read(ctx context.Context, count int, enough func([]record) bool) ([]record, error) {
	for ; ; count *= 8 {
		records, err := f.reader.lastRecords(ctx, f.id, count)
		if err != nil || count <= 0 || len(records) < count || enough(records) {
			return records, err
		}
	}
}

// poll writes new output, and waits until there may be more.
func (f *follower) poll(ctx context.Context) (running bool, err error) {
	before, _ := f.tail.now()
	if err := wait.Sleep(ctx, followPace); err != nil {
		return false, err
	}
	if running, err = f.look(ctx); err != nil {
		return false, err
	}
	records, err := f.read(ctx, 2*f.fresh+f.at.pieces+16, f.at.within)
	if err != nil {
		return false, err
	}
	after, changed := f.tail.now()
	next, found := f.at.next(records)
	doubtful := f.doubtful(records)
	f.at = endOf(records)
	f.fresh = len(records) - next
	quiet := running && f.fresh == 0 && before[0].kept == after[0].kept && before[1].kept == after[1].kept
	if err := f.show(&f.screen, update{records: records[next:], lines: -1, before: before, after: after, missed: !found, doubtful: doubtful, quiet: quiet}); err != nil {
		return false, err
	}
	if quiet {
		select {
		case <-changed:
		case <-time.After(idlePace):
		case <-ctx.Done():
		}
	}
	return running, nil
}

// screen turns records into text. It also shows unfinished lines, which the engine holds back, and
// does not repeat them when their records arrive.
type screen struct {
	// Before Docker 23 the local driver drops the newline of a line that it has split.
	lacksNewlines bool

	last    [2]record // of each stream
	early   [2][]byte // what was shown of each stream's unfinished line
	midLine bool
}

// add returns the text of records. heard is what the attachment has of the same streams.
func (s *screen) add(records []record, heard [2]unfinished) (text []byte) {
	for _, r := range records {
		previous, early := s.last[r.stream], s.early[r.stream]
		split := previous.time == r.time && !previous.endsLine()
		// The last line of a run looks the same if it really has no newline.
		unterminated := heard[r.stream].ended && r.text != "" && r.text == string(heard[r.stream].text)
		if s.lacksNewlines && split && r.endsLine() && !unterminated {
			r.text += "\n"
		}
		s.last[r.stream], s.early[r.stream] = r, nil
		rest, continues := bytes.CutPrefix([]byte(r.text), early)
		if !continues {
			text = append(text, '\n')
		}
		text = append(text, rest...)
	}
	return s.shown(text)
}

// unfinished returns what is new of the unfinished lines. It leaves a line out unless it directly
// follows the last record, because the attachment may be ahead of the log or behind it.
func (s *screen) unfinished(before, now [2]unfinished) (text []byte) {
	for i, stream := range now {
		follows := stream.kept == 0 || s.last[i] == record{} || s.last[i].text == string(stream.last)
		rest, continues := bytes.CutPrefix(stream.text, s.early[i])
		if follows && continues && stream.kept == before[i].kept && !stream.ended {
			text, s.early[i] = append(text, rest...), stream.text
		}
	}
	return s.shown(text)
}

// missed returns the notice of a gap, on a line of its own.
func (s *screen) missed() (text []byte) {
	if s.midLine {
		text = []byte("\n")
	}
	s.early = [2][]byte{}
	return s.shown(append(text, shim.Missed...))
}

func (s *screen) shown(text []byte) []byte {
	if len(text) > 0 {
		s.midLine = text[len(text)-1] != '\n'
	}
	return text
}
