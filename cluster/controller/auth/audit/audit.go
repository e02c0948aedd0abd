// Package audit keeps the audit log: who called which operation, from where, with what result.
//
// A record goes to the controller's log at once, and to the store in the background, so a slow or
// full store delays no request. Every controller runs its own [Log] on the shared table.
package audit

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/clip"
)

// Record is one request.
type Record = state.AuditRecord

// How many records of one class the store keeps for each tenant, and for the cluster.
const (
	KeepSuccessful   = 1000
	KeepUnsuccessful = 250
	KeepDeleted      = 10_000 // names, whether they were deleted together or one by one
)

// namesPerRecord keeps a record small enough for a line of the journal, and perTransaction of them
// for a transaction.
const namesPerRecord = 100

// bound limits the records of one tenant and class.
type bound struct {
	stored int
	queued int // between two writes, which limits the write rate too
}

var bounds = map[state.AuditClass]bound{
	state.AuditDeletion:  {stored: KeepDeleted, queued: KeepDeleted / 2},
	state.AuditChange:    {stored: KeepSuccessful, queued: KeepSuccessful},
	state.AuditAccess:    {stored: KeepSuccessful, queued: 100},
	state.AuditSession:   {stored: KeepSuccessful, queued: 100},
	state.AuditRefused:   {stored: KeepUnsuccessful, queued: 25},
	state.AuditAnonymous: {stored: KeepUnsuccessful, queued: 10},
}

// Log is one controller's writer and reader of the audit log. It is safe for concurrent use.
type Log struct {
	store  store.Store
	logger *slog.Logger
	wake   chan struct{}
	// Anybody who reaches the port causes anonymous records, and must not fill the disk with them.
	anonymous *rate.Limiter

	mu       sync.Mutex
	queues   map[string][]Record  // by group, oldest first; a record stays until it is stored
	last     string               // the newest id
	repeats  map[repeat]time.Time // when each was last stored
	unlogged int                  // anonymous records since the last that was logged
}

// New returns a log that stores nothing until Start. The logger may be nil.
func New(db store.Store, logger *slog.Logger) *Log {
	return &Log{
		store:     db,
		logger:    cmp.Or(logger, slog.New(slog.DiscardHandler)),
		wake:      make(chan struct{}, 1),
		anonymous: rate.NewLimiter(1, 100),
		queues:    map[string][]Record{},
		repeats:   map[repeat]time.Time{},
	}
}

// Add records a request, and sets the record's id and time. It never waits for the store. If the
// record's tenant does not exist, the record is the cluster's. Many Objects make several records.
func (l *Log) Add(record Record) {
	if len(record.Objects) == 0 {
		l.add(record, false)
		return
	}
	for names := range slices.Chunk(record.Objects, namesPerRecord) {
		record.Object, record.Count, record.Objects = names[0], len(names), make([]string, len(names))
		for i, name := range names {
			record.Objects[i] = clip.Runes(name, maxName)
		}
		l.add(record, false)
	}
}

func (l *Log) add(record Record, repeating bool) {
	latest := l.store.Latest()
	tenant, _ := state.Tenants.Get(latest, record.Tenant)
	record.Tenant = tenant.ID
	record.User, record.Object, record.Options = clip.Runes(record.User, maxName), clip.Runes(record.Object, maxName), clip.Runes(record.Options, maxOptions)
	stored, _ := state.Audit.Last(latest)

	l.mu.Lock()
	l.last = state.IDAfter(max(l.last, stored.ID))
	record.ID, record.Time = l.last, time.Now().UTC()
	if !repeating || !l.repeated(record) {
		l.enqueue(record)
	}
	unlogged, logged := l.admitToLog(record)
	l.mu.Unlock()

	select {
	case l.wake <- struct{}{}:
	default:
	}
	if logged {
		l.logger.LogAttrs(context.Background(), slog.LevelInfo, "audit", attributes(record, tenant.Name, unlogged)...)
	}
}

// Home returns the tenant that a caller belongs to, or "" if it belongs to the cluster.
func (l *Log) Home(caller access.Caller) string {
	if caller.User != "" && caller.By != cluster.ByAPIKey {
		user, _ := state.Users.Get(l.store.Latest(), caller.User)
		return user.Tenant
	}
	if len(caller.Roles) == 1 {
		return caller.Tenants()[0]
	}
	return ""
}

// enqueue drops the oldest record of a full queue, and counts it in the next.
func (l *Log) enqueue(record Record) {
	queue := append(l.queues[record.Group()], record)
	if len(queue) > bounds[record.Class].queued {
		queue[1].Omitted += queue[0].Omitted + 1
		queue = queue[1:]
	}
	l.queues[record.Group()] = queue
}

// admitToLog reports whether a record is logged, and how many before it were not.
func (l *Log) admitToLog(record Record) (unlogged int, logged bool) {
	switch {
	case record.Class != state.AuditAnonymous:
		return 0, true
	case !l.anonymous.Allow():
		l.unlogged++
		return 0, false
	}
	unlogged, l.unlogged = l.unlogged, 0
	return unlogged, true
}

func attributes(r Record, tenant string, omitted int) (all []slog.Attr) {
	for _, attr := range []slog.Attr{
		slog.String("operation", r.Operation),
		slog.String("object", r.Object),
		slog.Int("count", r.Count),
		slog.String("objects", strings.Join(r.Objects, ",")),
		slog.String("options", r.Options),
		slog.String("role", string(r.Role)),
		slog.String("tenant", tenant),
		slog.String("user", r.User),
		slog.String("by", string(r.By)),
		slog.String("credential", r.Credential),
		slog.String("address", r.Address),
		slog.String("forwarded", r.Forwarded),
		slog.String("result", r.Result),
		slog.String("reason", r.Reason),
		slog.Int("omitted", omitted),
	} {
		if !attr.Value.Equal(slog.StringValue("")) && !attr.Value.Equal(slog.IntValue(0)) {
			all = append(all, attr)
		}
	}
	return all
}

// The most characters of a name and of the options in a record.
const (
	maxName    = 128
	maxOptions = 256
)
