package store

import (
	"context"
	"encoding/json"
)

// Replicated is a backend whose users are upgraded one at a time, so that an older program may
// still be writing when a migration starts. There, a migration first announces itself in the row of
// the schema, and every transaction compares that row. Older programs end with ErrNewerSchema
// before they see a migrated row, and none of their transactions commits after the announcement.
type Replicated interface {
	// Replicated reports whether this applies. If so, Commit must accept one comparison more than
	// MaxOperations.
	Replicated() bool
}

func replicated(b Backend) bool {
	r, ok := b.(Replicated)
	return ok && r.Replicated()
}

// fenced makes a transaction depend on the revision of the schema's row, if the backend needs that.
func fenced(b Backend, c RawTx, schema Revision) RawTx {
	if replicated(b) {
		c.Compares = append(c.Compares, Compare{schemaPath, schema})
	}
	return c
}

// putSchema replaces the schema's row, if that still has the given revision.
func putSchema(ctx context.Context, b Backend, row schemaRow, revision Revision) error {
	value, err := json.Marshal(row)
	if err != nil {
		return err
	}
	_, err = b.Commit(ctx, RawTx{
		Compares: []Compare{{schemaPath, revision}},
		Writes:   []RawRow{{Path: schemaPath, Value: value}},
	})
	return err
}
