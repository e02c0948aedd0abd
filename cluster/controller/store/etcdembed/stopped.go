package etcdembed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/server/v3/storage/datadir"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// ReadStopped reads the rows of a server that does not run. It needs no quorum, and changes none of
// the store's files. The backend holds the rows in memory, and refuses commits.
//
// The rows include every transaction in the member's log, because a member learns only later which
// of them were acknowledged. They lack transactions that its peers committed without it.
func ReadStopped(c Config) (store.Backend, error) {
	missing := fmt.Errorf("there is no store in %s: %w", c.Dir, store.ErrNotFound)
	if there, err := Exists(c); err != nil {
		return nil, err
	} else if !there {
		return nil, missing
	}
	lock, err := lockDir(c.Dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	files := c.restored() // the next start moves them into place
	if !hasLog(files) {
		files = c.files()
		if !c.complete(files) {
			return nil, missing
		}
	}
	b := &stopped{}
	if err := readFiles(files, b.load); err != nil {
		return nil, fmt.Errorf("read the store in %s; use another controller's, or restore a backup: %w", datadir.ToMemberDir(files), err)
	}
	return b, nil
}

// stopped is the backend of ReadStopped.
type stopped struct {
	revision store.Revision
	rows     []store.RawRow
}

func (b *stopped) load(f *memberFiles) error {
	keys, err := f.keys()
	if err != nil {
		return err
	}
	b.revision = store.Revision(keys.revision)
	for _, key := range slices.Sorted(maps.Keys(keys.values)) {
		if path, ours := strings.CutPrefix(key, prefix+"/"); ours {
			kv := keys.values[key]
			b.rows = append(b.rows, store.RawRow{Path: path, Value: kv.Value, Revision: store.Revision(kv.ModRevision)})
		}
	}
	return nil
}

func (b *stopped) Snapshot(context.Context) (store.Snapshot, error) {
	return store.Snapshot{Revision: b.revision, Rows: func(yield func(store.RawRow, error) bool) {
		for _, row := range b.rows {
			if !yield(row, nil) {
				return
			}
		}
	}}, nil
}

func (b *stopped) Commit(context.Context, store.RawTx) (store.Revision, error) {
	return 0, fmt.Errorf("a stopped store can only be read: %w", errors.ErrUnsupported)
}

func (b *stopped) Follow(ctx context.Context, _ store.Revision, _ func(store.RawCommit) error) error {
	<-ctx.Done()
	return ctx.Err()
}

func (b *stopped) Current(context.Context) (store.Revision, error) { return b.revision, nil }

func (b *stopped) Close() error { return nil }
