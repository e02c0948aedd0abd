package etcdembed

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A restored store is built beside the present one, by its own server. It counts as soon as its
// finished files are renamed to "restored". Whoever opens the directory next moves them into place
// first, however often that is interrupted.

func (c Config) building() string { return filepath.Join(c.Dir, "restoring") }

func (c Config) restored() string { return filepath.Join(c.Dir, "restored") }

func (c Config) replaced() string { return filepath.Join(c.Dir, "replaced") }

// Restore replaces everything in the data directory by rows, which come in order of their paths. If
// it fails or is killed, nothing has changed. The folder "replaced" keeps the old files until the
// next Restore. It returns the number of rows. A server that runs on the directory is
// store.ErrConflict. A store with rows, or a damaged one, is only replaced with force; otherwise
// the error is store.ErrExists. The new store has one member, and members of the old one cannot
// connect to it.
func Restore(ctx context.Context, c Config, rows iter.Seq2[store.RawRow, error], force bool) (int, error) {
	c.Peers = nil
	if !force {
		if err := c.checkEmpty(ctx); err != nil {
			return 0, err
		}
	}
	c, lock, err := c.own()
	if err != nil {
		return 0, err
	}
	n, err := c.restore(ctx, rows)
	return n, errors.Join(err, lock.Close())
}

// Exists says whether the data directory has a store, without opening it.
func Exists(c Config) (bool, error) {
	for _, name := range []string{c.files(), c.restored()} {
		if there, err := exists(name); there || err != nil {
			return there, err
		}
	}
	return false, nil
}

func (c Config) checkEmpty(ctx context.Context) error {
	if there, err := Exists(c); !there || err != nil {
		return err
	}
	b, err := c.inspect(ctx)
	if err != nil {
		return fmt.Errorf("cannot see whether there is a store that would be lost; correct that, or force it (--force): %w", err)
	}
	occupied, err := store.Occupied(ctx, b)
	if err == nil && occupied {
		err = fmt.Errorf("the store in %s holds the state of a cluster, which would be replaced; choose another directory, or force it (--force): %w", c.Dir, store.ErrExists)
	}
	return errors.Join(err, b.Close())
}

// inspect gives access to the rows of a store, which may have other members.
func (c Config) inspect(ctx context.Context) (store.Backend, error) {
	if shared, _ := exists(recordFile(c.files())); shared {
		return ReadStopped(c)
	}
	return OpenBackend(ctx, c)
}

// restoreBatch bounds how far the database may lag behind the log. It is a few of the largest
// transactions, less than the reserve, so that a full disk is noticed before etcd fails.
const restoreBatch = 16

// restore builds the new store, makes it count, and moves it into place.
func (c Config) restore(ctx context.Context, rows iter.Seq2[store.RawRow, error]) (int, error) {
	if err := c.adopt(); err != nil {
		return 0, err
	}
	side := c
	side.Dir, side.batch, side.token = c.building(), restoreBatch, rand.Text()
	n, err := side.build(ctx, rows)
	if err == nil {
		err = errors.Join(os.Rename(side.files(), c.restored()), syncDir(c.Dir))
	}
	if err := errors.Join(err, os.RemoveAll(side.Dir)); err != nil {
		return 0, err
	}
	return n, c.adopt()
}

// build makes a new store with the rows in c's directory.
func (c Config) build(ctx context.Context, rows iter.Seq2[store.RawRow, error]) (int, error) {
	if err := os.RemoveAll(c.Dir); err != nil { // a killed attempt may have left something
		return 0, err
	}
	s, err := Start(ctx, c)
	if err != nil {
		return 0, err
	}
	n, err := store.Replace(ctx, s.Backend(), rows, false)
	err = errors.Join(err, s.Close())
	if errors.Is(err, unix.ENOSPC) { // etcd writes its database some time after the acknowledgement
		err = fmt.Errorf("the disk of %s is full; free some space there: %w: %w", c.Dir, err, store.ErrUnavailable)
	}
	return n, err
}

// adopt moves restored files into place. A crash can follow each step.
func (c Config) adopt() error {
	there, err := exists(c.restored())
	if !there || err != nil {
		return err
	}
	if old, err := exists(c.files()); err != nil {
		return err
	} else if old {
		if err := errors.Join(os.RemoveAll(c.replaced()), os.Rename(c.files(), c.replaced())); err != nil {
			return fmt.Errorf("put the replaced store aside: %w", err)
		}
	}
	// The mark of an interrupted first start would have the restored files removed.
	if err := c.finish(); err != nil {
		return err
	}
	if err := os.Rename(c.restored(), c.files()); err != nil {
		return fmt.Errorf("put the restored store in place: %w", err)
	}
	return syncDir(c.Dir)
}
