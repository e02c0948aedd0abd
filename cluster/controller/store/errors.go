package store

import (
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// Classes of errors, for errors.Is. Those that package cluster also has are the same values.
var (
	// ErrNotFound: no row has this key.
	ErrNotFound = cluster.ErrNotFound
	// ErrExists: the key is already taken.
	ErrExists = cluster.ErrExists
	// ErrConflict: others kept changing the same rows in all attempts; nothing was written.
	ErrConflict = cluster.ErrConflict
	// ErrTooLarge: a row, a key or a transaction is beyond a limit; nothing was written.
	ErrTooLarge = cluster.ErrTooLarge
	// ErrUnavailable: the backend did not answer in time, or refused. An Update with this error may
	// have been committed: read again before you repeat it.
	ErrUnavailable = cluster.ErrUnavailable
	// ErrClosed: the store was closed, or failed for good; see [DB.Err].
	ErrClosed = errors.New("store is closed")
	// ErrNewer: a newer version of the program has written this store.
	ErrNewer = errors.New("written by a newer version")
	// ErrNewerSchema: a newer version has migrated the store, or has begun to. It wraps ErrNewer.
	ErrNewerSchema = fmt.Errorf("%w", ErrNewer)
	// ErrCompacted is for backends: the requested history is gone; see [Backend].
	ErrCompacted = errors.New("history is gone")
)

// OutcomeUnknown adds a warning to the error of a transaction that may have been committed.
func OutcomeUnknown(err error) error {
	return fmt.Errorf("%w; the request may have taken effect, so check before you repeat it", err)
}

// noRow is ErrNotFound for one row. Most callers ignore the text, so it is formatted on demand.
type noRow struct{ table, key string }

func (e *noRow) Error() string { return fmt.Sprintf("%s %q: %v", e.table, e.key, ErrNotFound) }

func (e *noRow) Unwrap() error { return ErrNotFound }
