// Package logmerge prints the logs of a changing set of instances in order of time, in bounded
// memory and with a bounded number of streams. It also prints the requests of a service's routes.
package logmerge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/sorting"
)

const (
	// Two commands together stay within the streams that a tenant may have open.
	logReaders   = 8  // logs that are read to their present end at the same time
	nodeReaders  = 3  // of them on one node, so that one that hangs does not hold up the others
	logFollowers = 24 // logs that are followed; the others are polled

	// New lines wait at least this long for earlier ones, unless there are mergeBytes.
	mergeWindow = 300 * time.Millisecond
	logRetry    = time.Second      // before the log of an instance that should be running is read again
	lastRetries = 5                // of an unreachable log that will not grow
	slowestPoll = 10 * time.Second // of a log that stays quiet or unreachable
)

// merger prints the logs of a changing set of instances in order of time.
type merger struct {
	client  *client.Client
	sources []Source
	logs    Options
	readers map[string]*logReader          // by id
	nodes   map[string]*semaphore.Weighted // see nodeReaders
	begun   time.Time

	lines              lineSorter
	following, polling *semaphore.Weighted
	width              atomic.Int64 // of the longest name
	warning            sync.Mutex   // guards logs.Warn
}

// logReader reads the log of one instance.
type logReader struct {
	cursor    client.LogCursor
	turn      *semaphore.Weighted // of its first node
	log       atomic.Pointer[api.Log]
	changed   chan struct{}                           // closed when the instance is gone or will not start again
	order     int64                                   // of its last line
	lines     int                                     // read so far
	interrupt atomic.Pointer[context.CancelCauseFunc] // ends its present stream
	complete  time.Time                               // the log's Ended, once it has been read after that
}

// Print prints the logs of the sources' instances. Each line begins with its instance's name.
func Print(ctx context.Context, c *client.Client, sources []Source, logs Options) error {
	m := &merger{
		client:    c,
		sources:   sources,
		logs:      logs,
		readers:   map[string]*logReader{},
		nodes:     map[string]*semaphore.Weighted{},
		begun:     time.Now().UTC(),
		lines:     lineSorter{out: logs.Out, limit: mergeBytes},
		following: semaphore.NewWeighted(logFollowers),
		polling:   semaphore.NewWeighted(logReaders),
	}
	if logs.Backlog != nil {
		m.lines.backlog, m.lines.limit = logs.Backlog, 2*logs.Backlog.Bytes
	}
	members, _, err := m.members(ctx)
	if err != nil {
		return err
	}
	if c := logs.Cursor; c != nil {
		return m.resume(ctx, c, members)
	}
	problem := m.readEarlier(ctx, members)
	if err := cmp.Or(m.lines.printEarlier(ctx), problem); err != nil || !logs.Follow {
		return err
	}
	return m.follow(ctx)
}

// resume prints what a cursor file has not recorded. Lines are printed as they arrive, so that an
// interruption repeats few of them, and an unreachable node does not hold the others up.
func (m *merger) resume(ctx context.Context, c *CursorFile, members []api.Log) (err error) {
	if !c.fresh {
		m.logs.Tail, m.logs.Since = -1, time.Time{}
	}
	for _, name := range c.retain(members) {
		m.warn("the log of %s is no longer kept, so its last lines may be missing", name)
	}
	m.lines.live, m.lines.limit = true, cursorBytes
	m.lines.printed = func(lines []mergedLine) error { return c.advance(ctx, m.logs.Out, lines) }
	if m.logs.Follow {
		for _, member := range members {
			m.add(member, m.logs.Tail)
		}
		err = m.follow(ctx)
	} else {
		err = m.readEarlier(ctx, members)
	}
	if failure := m.lines.printDue(true); failure != nil {
		return failure
	}
	return cmp.Or(c.save(ctx, m.logs.Out), err)
}

func (m *merger) warn(format string, args ...any) {
	m.warning.Lock()
	defer m.warning.Unlock()
	m.logs.Warn(fmt.Sprintf(format, args...))
}

func (m *merger) members(ctx context.Context) (all []api.Log, over bool, err error) {
	over, seen := true, map[string]bool{}
	for _, source := range m.sources {
		members, ended, err := source(ctx, m.client)
		if errors.Is(err, cluster.ErrNotFound) && !m.logs.Previous {
			continue
		}
		if err != nil {
			return nil, false, err
		}
		over = over && ended
		for _, member := range members {
			if !seen[member.ID] {
				all, seen[member.ID] = append(all, member), true
			}
		}
	}
	for _, member := range all {
		m.width.Store(max(m.width.Load(), int64(len(m.logs.nameOf(member)))))
	}
	sorting.Sort(all, nouns.ByName(m.logs.nameOf))
	if m.logs.JSON && !m.logs.Previous {
		err = m.nameOwners(ctx, all)
	}
	return all, over, err
}

// nameOwners adds the names of tenants and projects, which instances do not have.
func (m *merger) nameOwners(ctx context.Context, members []api.Log) error {
	listed, err := m.client.ListLogs(ctx, client.LogFilter{})
	byInstance := map[string]api.Log{}
	for _, l := range listed {
		byInstance[l.Instance] = l
	}
	for n, member := range members {
		members[n].TenantName, members[n].Project = byInstance[member.Instance].TenantName, byInstance[member.Instance].Project
	}
	return err
}

func (m *merger) add(l api.Log, tail int) *logReader {
	if !m.readable(l) {
		tail = -1
	}
	r := &logReader{cursor: client.LogCursor{Instance: l.Instance, Tail: tail, Since: m.logs.Since}, changed: make(chan struct{}, 1)}
	if m.logs.Previous {
		r.cursor.Log = l.ID
	}
	if at, found := m.logs.Cursor.find(l.ID); found {
		r.cursor.Resume(at.LogPosition)
		r.complete = at.Complete
	} else if c := m.logs.Cursor; c != nil && (tail == 0 || !m.logs.Since.IsZero()) {
		from := m.logs.Since
		if tail == 0 {
			from = m.firstTime()
		}
		c.note(place{id: l.ID, Name: m.logs.nameOf(l), LogPosition: client.LogPosition{Time: from}})
	}
	if m.nodes[l.Node] == nil {
		m.nodes[l.Node] = semaphore.NewWeighted(nodeReaders)
	}
	r.turn = m.nodes[l.Node]
	r.log.Store(&l)
	m.readers[l.ID] = r
	return r
}

// firstTime stands in for a tail of zero lines, where the end of a log could not be found.
func (m *merger) firstTime() time.Time {
	if m.logs.Since.After(m.begun) {
		return m.logs.Since
	}
	return m.begun
}

// readEarlier reads what was printed so far. One unreachable log does not hide the others.
func (m *merger) readEarlier(ctx context.Context, members []api.Log) (problem error) {
	var reading errgroup.Group
	reading.SetLimit(logReaders)
	failures := make([]error, len(members))
	for i, member := range members {
		r, mode := m.add(member, m.logs.Tail), client.WholeLog
		if !m.readable(member) {
			continue
		}
		if m.logs.Follow || m.logs.Cursor != nil && mayGrow(member) {
			mode = client.FinishedLines
		}
		reading.Go(func() error {
			if failures[i] = m.read(ctx, r, member, mode); errors.Is(failures[i], cluster.ErrConflict) && m.hasMoved(ctx, member) {
				failures[i] = nil
			}
			return nil
		})
	}
	_ = reading.Wait()
	for i, err := range failures {
		// An instance that is being created or deleted has no log.
		if err != nil && !errors.Is(err, cluster.ErrNotFound) && !(m.logs.Follow && m.waitsFor(err)) && problem == nil {
			problem = fmt.Errorf("the log of %s is missing: %w", m.logs.nameOf(members[i]), err)
		}
	}
	return problem
}

// readable reports whether a node may have some of a log: it has begun to start the instance, or
// may have kept the lines of an earlier start.
func (m *merger) readable(l api.Log) bool {
	return l.Node != "" && (l.State != cluster.Pending && l.State != cluster.Scheduled || m.logs.Previous && l.Generation > 1)
}

// waitsFor reports whether following goes on despite an error of one log. A stream of all logs
// outlasts every fault of a node, but not the loss of the right to read it.
func (m *merger) waitsFor(err error) bool {
	return client.Temporary(err) || m.logs.Previous && err != nil && !errors.Is(err, cluster.ErrPermission)
}

// hasMoved reports whether an instance has been started anew since it was listed, or is gone. Its
// log may then have been refused in between, when it had none.
func (m *merger) hasMoved(ctx context.Context, listed api.Log) bool {
	if m.logs.Previous {
		return false
	}
	now, err := m.client.Instance(ctx, listed.Instance)
	if err != nil {
		return errors.Is(err, cluster.ErrNotFound)
	}
	return now.State != cluster.Missing && (now.State != listed.State || now.Generation != listed.Generation || now.Node != listed.Node)
}

// read passes the new lines of a log to the sorter.
func (m *merger) read(ctx context.Context, r *logReader, l api.Log, mode client.LogMode) (err error) {
	ended := !l.Ended.IsZero()
	if ended && r.complete.Equal(l.Ended) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pass := func(text string) {
		line := mergedLine{order: r.order, text: text}
		if m.logs.Cursor != nil {
			line.after = &place{id: l.ID, Name: m.logs.nameOf(l), LogPosition: r.cursor.Position(), Complete: r.complete}
		}
		if (text != "" || line.after != nil) && m.lines.add(line) != nil {
			cancel() // the next print returns the error
		}
	}
	emit := func(line client.LogLine) {
		r.order, r.lines = max(r.order, line.Time.UnixNano()), r.lines+1
		pass(m.logs.format(l, int(m.width.Load()), line))
	}
	if !ended || !l.Ended.Before(m.logs.Since) {
		err = r.cursor.Read(ctx, m.client, mode, emit)
	}
	if ended && nodeLacks(err) {
		err = nil
		emit(client.LogLine{Time: l.Ended, Text: stream.Gap})
	}
	if err == nil {
		r.complete = l.Ended
		pass("")
	} else if r.cursor.Tail == 0 { // the next attempt must not skip what is printed until then
		r.cursor.Tail, r.cursor.Since = -1, m.firstTime()
	}
	return err
}

// nodeLacks tells a log that its node has dropped from one that the caller may no longer see.
func nodeLacks(err error) bool {
	problem, ok := errors.AsType[*api.Problem](err)
	return ok && errors.Is(err, cluster.ErrNotFound) && problem.Kind == ""
}
