package etcdembed

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// If etcd is interrupted while it makes a new data directory, it cannot start from it later: it
// finds a log without members and waits for them for ever. So a mark exists from before etcd makes
// its files until it is ready for the first time. If a start finds the mark, it removes those
// files, in which nothing can have been written. Afterwards another mark says that there is a
// store, so that a store with lost files is not taken for a new one.

func (c Config) files() string { return filepath.Join(c.Dir, "etcd") }

func (c Config) unfinished() string { return filepath.Join(c.Dir, "unfinished") }

func (c Config) established() string { return filepath.Join(c.Dir, "established") }

// begin prepares the directory for etcd. For a new store it sets the first mark.
func (c Config) begin() error {
	if err := c.adopt(); err != nil {
		return err
	}
	unfinished, err := exists(c.unfinished())
	if err != nil {
		return err
	}
	established, err := exists(c.established())
	if err != nil {
		return err
	}
	// with both marks the files are complete: the start was interrupted at its very end, or they
	// were copied here
	if unfinished && !established {
		if err := os.RemoveAll(c.files()); err != nil {
			return fmt.Errorf("remove what an interrupted first start left: %w", err)
		}
		return syncDir(c.Dir)
	}
	if there, err := exists(c.files()); there || err != nil {
		return err
	}
	if established {
		return fmt.Errorf("the files of the store, %s, are gone; put them back, or restore a backup (`ciao store restore`); "+
			"to begin with an empty store remove %s: %w", c.files(), c.established(), store.ErrNotFound)
	}
	if err := os.WriteFile(c.unfinished(), nil, 0o600); err != nil {
		return fmt.Errorf("mark the first start: %w", err)
	}
	return syncDir(c.Dir)
}

// finish sets the mark that says that there is a store.
func (c Config) finish() error {
	done, err := exists(c.established())
	if err != nil {
		return err
	}
	if !done {
		if err := os.WriteFile(c.established(), nil, 0o600); err != nil {
			return fmt.Errorf("mark the store: %w", err)
		}
		if err := syncDir(c.Dir); err != nil {
			return err
		}
	}
	if err := os.Remove(c.unfinished()); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("end the first start: %w", err)
	}
	return syncDir(c.Dir)
}

func exists(name string) (bool, error) {
	_, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
