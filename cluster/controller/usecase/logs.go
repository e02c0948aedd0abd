package usecase

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// LogsRequest is how a log is to be read.
type LogsRequest struct {
	Lines      int       // from the end; negative is all
	Follow     bool      // go on until the instance ends
	Since      time.Time // leave out earlier lines; zero is none
	Timestamps bool      // begin each line with its time
	Whole      bool      // all lines, and an error at the end if some may have been dropped
}

// Timed reports whether the request needs the times of lines.
func (r LogsRequest) Timed() bool { return r.Timestamps || !r.Since.IsZero() }

func (r LogsRequest) timed(kept bool) payload.OpenStream {
	// Sub saturates where UnixNano would overflow.
	since := max(0, int64(r.Since.Sub(time.Unix(0, 0))))
	return payload.OpenStream{TimedLogs: &payload.TimedLogs{Lines: r.Lines, Follow: r.Follow, Since: since, Timestamps: r.Timestamps, Kept: kept}}
}

// OpenLogs asks an instance's node for its log. The caller reads the node's messages, and closes
// the connection.
func (c *Controller) OpenLogs(ctx context.Context, scope, ref string, request LogsRequest) (stream.Conn, error) {
	instance, err := c.Instance(ctx, scope, ref)
	if err != nil {
		return nil, err
	}
	switch {
	case request.Whole && (request.Timed() || request.Lines >= 0):
		return nil, fmt.Errorf("%w: whole cannot be combined with tail, since or timestamps", cluster.ErrInvalid)
	case instance.Node == "" && instance.State == cluster.Exited:
		return nil, fmt.Errorf("%w: the log of instance %s was deleted when its node was evacuated or lost; `ciao logs %[2]s --previous` prints its end, if that is still kept", cluster.ErrConflict, instance.Name)
	case instance.Node == "" || instance.State == cluster.Pending || instance.State == cluster.Scheduled:
		return nil, fmt.Errorf("%w: instance %s is %s and has printed nothing yet; read its log when it is active", cluster.ErrConflict, instance.Name, instance.State)
	case instance.State == cluster.Missing:
		return nil, nodeMissing(instance)
	case request.Timed():
		return c.open(ctx, instance, request.timed(false))
	}
	return c.open(ctx, instance, payload.OpenStream{Logs: &payload.Logs{Lines: request.Lines, Follow: request.Follow, Whole: request.Whole}})
}

// Log is a log with its tenant's name and, unless it has ended, the status of its instance.
type Log struct {
	cluster.Log
	State      cluster.State
	Generation uint64
	Restarts   int
}

// LogFilter selects logs. Empty fields match all. They are names, because what they name may have
// been deleted; Instance may also be an id.
type LogFilter struct{ Project, Service, Job, Instance string }

func (f LogFilter) matches(l cluster.Log) bool {
	is := func(wanted string, names ...string) bool { return wanted == "" || slices.Contains(names, wanted) }
	return is(f.Project, l.Owners.Project) && is(f.Service, l.Owners.Service) && is(f.Job, l.Owners.Job) && is(f.Instance, l.Name, l.Instance)
}

// Logs lists the logs of a scope's instances, and the kept ones, in order of ids.
func (c *Controller) Logs(ctx context.Context, scope string, filter LogFilter, p Page) ([]Log, string, error) {
	return listed(ctx, c, p, Log.ID, func(r store.Reader) (list []Log) {
		for i := range visible(r, scope) {
			if l, found := findLog(r, i.ID, i.Node); found && filter.matches(l.Log) {
				list = append(list, l)
			}
		}
		kept := state.KeptLogs.All(r)
		if scope != state.Operator {
			kept = state.KeptLogs.By(r, state.ByTenant, scope)
		}
		for row := range kept {
			if l, found := findLog(r, row.Instance, row.Node); found && !l.Ended.IsZero() && filter.matches(l.Log) {
				list = append(list, l)
			}
		}
		return list
	})
}

// findLog looks at the instance first, because it may have returned to a node that it had left.
func findLog(r store.Reader, instance, node string) (l Log, found bool) {
	if i := state.Instances.Peek(r, instance); i != nil && i.Node == node && node != "" && !i.IsCNCI() {
		l = Log{state.LogOf(r, *i), i.State, i.Generation, i.Restarts}
	} else if kept := state.KeptLogs.Peek(r, cluster.Log{Instance: instance, Node: node}.ID()); kept != nil && state.StillKept(r, *kept, time.Now()) {
		l.Log = *kept
	}
	tenant := state.Tenants.Peek(r, l.Tenant)
	if tenant != nil {
		l.Owners.Tenant = tenant.Name
	}
	return l, tenant != nil
}

// FindLog finds a log by its id.
func (c *Controller) FindLog(ctx context.Context, scope, id string) (Log, error) {
	return read(ctx, c, func(r store.Reader) (Log, error) {
		instance, node, _ := strings.Cut(id, ".")
		l, found := findLog(r, instance, node)
		if !found || scope != state.Operator && scope != l.Tenant {
			return Log{}, state.NoSuch("log", id)
		}
		return l, nil
	})
}

// OpenLog is OpenLogs for a log's id. It includes what the node has kept of replaced containers,
// and works after the log has ended.
func (c *Controller) OpenLog(ctx context.Context, scope, id string, request LogsRequest) (stream.Conn, error) {
	l, err := c.FindLog(ctx, scope, id)
	if err != nil {
		return nil, err
	}
	where := cluster.Instance{ID: l.Instance, Name: l.Name, Tenant: l.Tenant, Node: l.Node}
	if l.State == cluster.Missing {
		return nil, nodeMissing(where)
	}
	return c.offerTo(ctx, where, request.timed(true))
}
