// Package volatile runs a controller's store in memory, so that a restart forgets the cluster's
// state (controller.store.memory).
//
// One thing stays on disk: the list of nodes. A node deletes instances that the store does not know
// only if the store has seen that node's inventory before. So the list makes a restart delete the
// instances of earlier memory stores, while a node that brings instances or volumes from any other
// store keeps them until `ciao store settle`. Without the list, everything is kept.
package volatile

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// kept is what survives a restart.
type kept struct {
	Nodes []cluster.Node `json:"nodes"`
	// While there is one, some node keeps data of another store.
	Restorations []state.Restoration `json:"restorations"`
}

// Store is a store in memory that remembers its nodes.
type Store struct {
	*store.DB
	file   string
	lock   *flock.Flock
	logger *slog.Logger
	saved  []byte // contents of the file
}

// Open returns a store that has only the nodes listed in the file. One process at a time can use
// the file.
func Open(ctx context.Context, file string, logger *slog.Logger) (*Store, error) {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return nil, err
	}
	s := &Store{file: file, lock: flock.New(file + ".lock"), logger: logger}
	if locked, err := s.lock.TryLock(); err != nil {
		return nil, fmt.Errorf("lock %s: %w", file, err)
	} else if !locked {
		return nil, fmt.Errorf("%w: another controller uses %s; stop it first", cluster.ErrConflict, filepath.Dir(file))
	}
	var err error
	if s.DB, err = memstore.Open(ctx, state.Schema(), logger); err != nil {
		return nil, errors.Join(err, s.lock.Close())
	}
	if err := s.load(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// load fills the store from the file, and makes sure that the file exists.
func (s *Store) load(ctx context.Context) error {
	before, err := statefile.ReadJSON[kept](s.file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s.logger.Warn("the store is in memory: a restart of the controller will delete all instances, tenants, workloads and images")
	case err != nil:
		before = kept{}
		s.logger.Warn("the store is in memory, and its list of nodes is unreadable: nodes keep their instances until `ciao store settle`", "error", err)
	case len(before.Restorations) > 0:
		s.logger.Warn("the store is in memory and starts empty: nodes stop and keep their instances until `ciao store settle`")
	default:
		s.logger.Warn("the store is in memory and starts empty: all instances, tenants, workloads and images from before this start are deleted")
	}
	if err := errors.Join(put(ctx, s.DB, state.Nodes, before.Nodes), put(ctx, s.DB, state.Restorations, before.Restorations)); err != nil {
		return fmt.Errorf("load %s: %w", s.file, err)
	}
	return s.save()
}

func put[T any](ctx context.Context, db *store.DB, table *store.Table[T], rows []T) error {
	for _, row := range rows {
		if _, err := db.Update(ctx, func(tx store.Tx) error { return table.Put(tx, row) }); err != nil {
			return err
		}
	}
	return nil
}

// save writes the file if it has changed. Both lists come from one revision, because a node counts
// as checked only together with the Restoration that it caused.
func (s *Store) save() error {
	view := s.Latest()
	data, err := json.Marshal(kept{
		Nodes:        slices.Collect(state.Nodes.All(view)),
		Restorations: slices.Collect(state.Restorations.All(view)),
	})
	if err != nil || bytes.Equal(data, s.saved) {
		return err
	}
	if err := statefile.Write(s.file, data, true); err != nil {
		return err
	}
	s.saved = data
	return nil
}

// saveInterval is the least time between two writes of the file.
const saveInterval = 200 * time.Millisecond

// Run keeps the file up to date until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	var next time.Time
	err := loop.Follow(ctx, loop.Env{Store: s.DB, Logger: s.logger}, func(context.Context) (time.Time, error) {
		if time.Now().Before(next) {
			return next, nil
		}
		next = time.Now().Add(saveInterval)
		return time.Time{}, s.save()
	}, state.Nodes, state.Restorations)
	return errors.Join(err, s.save())
}

// Close discards the store.
func (s *Store) Close() error { return errors.Join(s.DB.Close(), s.lock.Close()) }

// Forget removes the file. A durable store calls it before it creates instances, which a later
// memory store must not take for its own.
func Forget(file string) error {
	if err := os.Remove(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return statefile.SyncDirectory(filepath.Dir(file))
}
