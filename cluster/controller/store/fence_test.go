package store_test

//test:race push

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

// replica is a replicated backend that calls a function before each commit.
type replica struct {
	store.Backend
	before func()
}

func (replica) Replicated() bool { return true }

func (r replica) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	r.before()
	return r.Backend.Commit(ctx, c)
}

// lagging follows the log only once a transaction has lost a comparison.
type lagging struct {
	replica
	lost chan struct{}
}

func (l lagging) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	revision, err := l.replica.Commit(ctx, c)
	if errors.Is(err, store.ErrConflict) {
		close(l.lost)
	}
	return revision, err
}

func (l lagging) Follow(ctx context.Context, after store.Revision, deliver func(store.RawCommit) error) error {
	select {
	case <-l.lost:
		return l.replica.Follow(ctx, after, deliver)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestMigrationWhileAnOlderProgramWrites: the older program, which does not see the log, writes
// before each commit of the migration. All that it is told has succeeded is migrated.
func TestMigrationWhileAnOlderProgramWrites(t *testing.T) {
	type note struct{ ID, Form string }
	ctx, log, memory := t.Context(), slog.New(slog.DiscardHandler), memstore.New()
	notes := store.NewTable("notes", func(n note) string { return n.ID })
	schema := store.Schema{Tables: []store.AnyTable{notes}}
	older, err := store.Open(ctx, lagging{replica{memory.Backend(), func() {}}, make(chan struct{})}, schema, log)
	if err != nil {
		t.Fatal(err)
	}
	defer older.Close()
	written, refused := 0, 0
	write := func() {
		_, err := older.Update(ctx, func(tx store.Tx) error { return notes.Put(tx, note{fmt.Sprint(written), "old"}) })
		switch {
		case err == nil:
			written++
		case errors.Is(err, store.ErrNewerSchema):
			refused++
		default:
			t.Errorf("the older program: %v", err)
		}
	}
	write()

	failure, backups := errors.New("it fails"), 0
	schema.Before = func(context.Context, store.Snapshot) error { backups++; return nil }
	schema.Migrations = []store.Migration{{Number: 1, Apply: func(_ context.Context, rows *store.RawTables) error {
		for key, value := range rows.All("notes") {
			rows.Put("notes", key, bytes.ReplaceAll(value, []byte("old"), []byte("new")))
		}
		return failure
	}}}
	if _, err := store.Open(ctx, replica{memory.Backend(), write}, schema, log); !errors.Is(err, failure) {
		t.Fatalf("a migration that fails: %v", err)
	}
	if write(); refused > 0 {
		t.Fatal("a migration that fails has stopped the older program")
	}

	failure, backups = nil, 0
	newer, err := store.Open(ctx, replica{memory.Backend(), write}, schema, log)
	if err != nil {
		t.Fatal(err)
	}
	defer newer.Close()
	if n := notes.Len(newer.Latest()); n != written || refused == 0 || backups != 1 {
		t.Errorf("%d rows of %d; %d writes refused; %d backups", n, written, refused, backups)
	}
	for n := range notes.All(newer.Latest()) {
		if n.Form != "new" {
			t.Errorf("not migrated: %+v", n)
		}
	}
}
