// Package backupfile saves and verifies backups of the controller's store. It needs no etcd, so the
// client can do both on any system.
package backupfile

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Save creates a file from what write writes, which must be a complete backup. Only the owner can
// read the file. After a failure or a crash, no file has that name.
func Save(name string, write func(io.Writer) error) (backup.Summary, error) {
	var found backup.Summary
	if _, err := os.Lstat(name); err == nil {
		return found, exists(name)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return found, err
	}
	file, err := statefile.CreatePrivate(filepath.Join(filepath.Dir(name), "."+filepath.Base(name)+"."+rand.Text()[:10]))
	if err != nil {
		return found, fmt.Errorf("cannot write to the directory of %s: create it, or choose another path: %w", name, err)
	}
	if err = write(file); err == nil {
		err = file.Sync()
	}
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err == nil {
		found, err = backup.Check(file)
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = publish(file.Name(), name)
	}
	if err != nil {
		return found, errors.Join(err, os.Remove(file.Name()))
	}
	return found, statefile.SyncDirectory(filepath.Dir(name))
}

// RemovePartial removes the temporary files that Save left in a directory when it was killed, for
// names that begin with prefix. No Save of such a name may be running.
func RemovePartial(directory, prefix string) error {
	entries, err := os.ReadDir(directory)
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), "."+prefix) {
			err = errors.Join(err, os.Remove(filepath.Join(directory, entry.Name())))
		}
	}
	return err
}

// publish renames a file, unless the new name exists.
func publish(temporary, name string) error {
	err := renameNew(temporary, name)
	if errors.Is(err, errors.ErrUnsupported) {
		if err = os.Link(temporary, name); err == nil {
			return os.Remove(temporary)
		}
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrExist):
		return exists(name)
	}
	return fmt.Errorf("name the backup %s: %w", name, err)
}

func exists(name string) error {
	return fmt.Errorf("%s: choose a new file name: %w", name, cluster.ErrExists)
}

// Check reads a backup file and restores it in memory, to verify that it opens with a schema.
func Check(ctx context.Context, schema store.Schema, name string) (backup.Summary, error) {
	file, err := os.Open(name)
	if err != nil {
		return backup.Summary{}, err
	}
	defer file.Close()
	return CheckReader(ctx, schema, name, file)
}

// CheckReader is Check for a stream. name appears in errors.
func CheckReader(ctx context.Context, schema store.Schema, name string, r io.Reader) (backup.Summary, error) {
	b, err := backup.NewReader(r)
	if err != nil {
		return backup.Summary{}, fmt.Errorf("%s: %w", name, err)
	}
	rows, err := usable(ctx, schema, b.Rows())
	if err != nil {
		return backup.Summary{}, fmt.Errorf("%s: %w", name, err)
	}
	return backup.Summary{Header: b.Header, Rows: rows}, nil
}

// usable verifies that a controller of this version can work with rows.
func usable(ctx context.Context, schema store.Schema, rows iter.Seq2[store.RawRow, error]) (int, error) {
	memory := memstore.New()
	count, err := store.Replace(ctx, memory.Backend(), rows, false)
	if err != nil {
		return 0, err
	}
	db, err := memory.Open(ctx, schema, slog.New(slog.DiscardHandler))
	if err != nil {
		return 0, fmt.Errorf("this program cannot use it: %w: %w", err, cluster.ErrInvalid)
	}
	return count, db.Close()
}

// Restoring says what a restore may do.
type Restoring struct {
	Replace      bool // what the store holds, and another authority
	OtherCluster bool // take the backup of a cluster of another name
}
