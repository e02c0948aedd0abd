package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxAttempts bounds how often Update runs before it returns ErrConflict.
	maxAttempts = 32
	// commitTimeout bounds one commit if the caller's context does not.
	commitTimeout = 15 * time.Second
	// progressInterval is how long to wait for the log before asking for its progress again.
	progressInterval = 250 * time.Millisecond
)

var errClosed = fmt.Errorf("%w by its owner", ErrClosed)

// DB serves every backend. It holds all rows in memory, decoded and with their indexes, in
// copy-on-write trees. View takes the current image in constant time. Update runs a function on
// such an image and commits through the backend, which compares the revisions of all rows that the
// function depends on; after a lost race the function runs again. The backend's log keeps the image
// up to date.
type DB struct {
	backend Backend
	schema  Schema
	log     *slog.Logger
	numbers map[*Untyped]int
	names   map[string]*Untyped

	current atomic.Pointer[image]
	fence   atomic.Int64 // the revision of the schema's row; see Replicated

	mu       sync.Mutex // guards the fields below, and the making of images
	pending  map[Revision][]write
	advanced chan struct{} // closed and replaced when current advances
	watchers map[*watcher]struct{}
	inflight inflight

	ctx    context.Context // ends, with the cause, when the store is closed or has failed
	stop   context.CancelCauseFunc
	work   sync.WaitGroup
	closed sync.Once
}

var _ Store = (*DB)(nil)

// Open loads all rows from a backend, migrates them to the schema, and follows the backend from
// then on. The DB owns the backend, even if Open fails. Close the DB afterwards.
func Open(ctx context.Context, b Backend, schema Schema, log *slog.Logger) (*DB, error) {
	db, err := open(ctx, b, schema, log)
	if err != nil {
		return nil, errors.Join(err, b.Close())
	}
	db.work.Go(db.follow)
	return db, nil
}

func open(ctx context.Context, b Backend, schema Schema, log *slog.Logger) (*DB, error) {
	if err := schema.check(); err != nil {
		return nil, err
	}
	db := &DB{
		backend: b, schema: schema, log: log,
		numbers:  map[*Untyped]int{},
		names:    map[string]*Untyped{},
		pending:  map[Revision][]write{},
		advanced: make(chan struct{}),
		watchers: map[*watcher]struct{}{},
		inflight: newInflight(),
	}
	for i, t := range schema.Tables {
		db.numbers[t.Untyped()] = i
		db.names[t.Untyped().name] = t.Untyped()
	}
	rows, revision, err := schema.loadMigrated(MakingRoom(ctx), b)
	if err != nil {
		return nil, err
	}
	img, err := db.imageOf(rows, revision)
	if err != nil {
		return nil, err
	}
	db.current.Store(img)
	db.ctx, db.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	return db, nil
}

// imageOf decodes all rows.
func (db *DB) imageOf(rows []RawRow, revision Revision) (*image, error) {
	img := &image{revision: revision, tables: make([]tableImage, len(db.schema.Tables))}
	for i, t := range db.schema.Tables {
		img.tables[i] = newTableImage(t.Untyped())
	}
	for _, raw := range rows {
		if raw.Path == schemaPath {
			db.fence.Store(int64(raw.Revision))
			continue
		}
		w, err := db.decode(raw)
		if err != nil {
			return nil, err
		}
		w.row.revision = raw.Revision
		img.tables[db.numbers[w.table]].set(w.key, w.row)
	}
	return img, nil
}

// decode turns a raw row, or its deletion, into a write.
func (db *DB) decode(raw RawRow) (write, error) {
	table, key, _ := splitPath(raw.Path)
	def, ok := db.names[table]
	if !ok {
		return write{}, fmt.Errorf("the store has a row %q of an unknown table; use the program version that wrote it", raw.Path)
	}
	w := write{table: def, key: key}
	if raw.Value == nil {
		return w, nil
	}
	var err error
	w.row, err = def.row(key, raw.Value)
	return w, err
}

// View implements Store.
func (db *DB) View(ctx context.Context, fn func(Reader) error) error {
	if err := db.usable(ctx); err != nil {
		return err
	}
	return fn(db.Latest())
}

// Latest implements Store.
func (db *DB) Latest() Reader { return reader{db, db.current.Load()} }

func (db *DB) usable(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return db.Err()
}

// Sync waits until everything that any process committed before the call is visible here.
func (db *DB) Sync(ctx context.Context) error {
	if err := db.usable(ctx); err != nil {
		return err
	}
	ctx, cancel := db.bound(ctx)
	defer cancel()
	return db.awaitAll(ctx, 0)
}

// Snapshot begins to read all rows from the backend, as of now or later; see [Backend].
func (db *DB) Snapshot(ctx context.Context) (Snapshot, error) {
	if err := db.usable(ctx); err != nil {
		return Snapshot{}, err
	}
	return db.backend.Snapshot(ctx)
}

// Done is closed when the store is closed or has failed for good.
func (db *DB) Done() <-chan struct{} { return db.ctx.Done() }

// Err returns nil until Done is closed, and then the reason, which wraps ErrClosed.
func (db *DB) Err() error {
	if db.ctx.Err() == nil {
		return nil
	}
	return context.Cause(db.ctx)
}

// Close ends watchers and the backend, and waits for them. Updates in progress fail.
func (db *DB) Close() error {
	var err error
	db.closed.Do(func() {
		db.stop(errClosed)
		db.work.Wait()
		err = db.backend.Close()
	})
	return err
}

// bound limits a caller's context by the store's end and by commitTimeout.
func (db *DB) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	timeout := time.Duration(float64(commitTimeout) * max(db.schema.TimeScale, 1))
	ctx, cancelTime := context.WithTimeoutCause(ctx, timeout,
		fmt.Errorf("the store did not answer within %v: %w", timeout, ErrUnavailable))
	ctx, cancel := context.WithCancelCause(ctx)
	unhook := context.AfterFunc(db.ctx, func() { cancel(db.Err()) })
	return ctx, func() {
		unhook()
		cancel(nil)
		cancelTime()
	}
}

// explain prefers the reason why a context ended to the error that followed from it.
func (db *DB) explain(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// reader is a snapshot.
type reader struct {
	db  *DB
	img *image
}

func (r reader) Revision() Revision { return r.img.revision }

func (r reader) find(d *Untyped, key string) *row { return r.scan(d).get(key) }

func (r reader) last(d *Untyped) *row { return r.scan(d).last() }

func (r reader) scan(d *Untyped) tableImage { return r.img.tables[r.db.number(d)] }

func (db *DB) number(d *Untyped) int {
	n, ok := db.numbers[d]
	if !ok {
		panic("store: not opened with table " + d.name)
	}
	return n
}
