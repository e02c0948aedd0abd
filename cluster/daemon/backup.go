package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/backupfile"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdstore"
)

// Saved says what a backup or a store holds.
type Saved = backup.Summary

// StoreName says where the state is kept, for people.
func (e Environment) StoreName() string {
	if e.external() {
		return fmt.Sprintf("%s in the etcd cluster at %s", e.Config.Controller.Store.Prefix, e.Config.Controller.Store.Endpoints[0])
	}
	return e.etcdServer(nil).Dir
}

// existing gives raw access to a store, while no controller runs on it; it makes none where there
// is none.
func (e Environment) existing(ctx context.Context) (store.Backend, error) {
	if e.Config.Controller.Store.Memory {
		return nil, errInMemory
	}
	logger := e.logger()
	ctx, cancel := context.WithTimeout(ctx, e.scaled(storeTimeout))
	defer cancel()
	if e.external() {
		settings, err := e.etcdCluster(logger)
		if err != nil {
			return nil, err
		}
		return etcdstore.Connect(ctx, settings)
	}
	settings := e.etcdServer(logger)
	if there, err := etcdembed.Exists(settings); err != nil {
		return nil, err
	} else if !there {
		return nil, fmt.Errorf("there is no store in %s: check controller.directory in the cluster file: %w", settings.Dir, cluster.ErrNotFound)
	}
	if e.Config.Replicated() { // it may have no quorum
		return etcdembed.ReadStopped(settings)
	}
	return etcdembed.OpenBackend(ctx, settings)
}

// CheckStore reads the whole store, and proves that this program can work with it. No controller
// may run on an embedded one.
func (e Environment) CheckStore(ctx context.Context) (found Saved, err error) {
	err = e.read(ctx, func(write func(io.Writer) error) error {
		reader, writer := io.Pipe()
		var writing sync.WaitGroup
		defer writing.Wait()
		defer reader.Close()
		writing.Go(func() { writer.CloseWithError(write(writer)) })
		found, err = backupfile.CheckReader(ctx, state.Schema(), e.StoreName(), reader)
		return err
	})
	return found, err
}

// BackupStore saves a backup of the store while no controller runs on it. more may be
// AddAuthority; nil adds nothing.
func (e Environment) BackupStore(ctx context.Context, name string, more func(write func(io.Writer) error) func(io.Writer) error) (found Saved, err error) {
	err = e.read(ctx, func(write func(io.Writer) error) error {
		if more != nil {
			write = more(write)
		}
		found, err = backupfile.Save(name, write)
		return err
	})
	return found, err
}

func (e Environment) read(ctx context.Context, use func(write func(io.Writer) error) error) error {
	b, err := e.existing(ctx)
	if err != nil {
		return err
	}
	write, err := backup.Begin(ctx, e.Config.Name, b)
	if err == nil {
		err = use(write)
	}
	return errors.Join(err, b.Close())
}

// RestoreStore makes a backup all that the store holds, wholly or not at all, with a mark that the
// controller heeds. No controller may run. What the store held is kept in the file or folder of the
// returned name; empty if there was nothing.
func (e Environment) RestoreStore(ctx context.Context, name string, may backupfile.Restoring) (found Saved, kept string, err error) {
	if e.Config.Controller.Store.Memory {
		return found, "", errInMemory
	}
	file, err := os.Open(name)
	if err != nil {
		return found, "", err
	}
	defer file.Close()
	found, err = backupfile.CheckReader(ctx, state.Schema(), name, file)
	if err != nil {
		return found, "", err
	}
	if found.Cluster != e.Config.Name && !may.OtherCluster {
		return found, "", fmt.Errorf("%s is a backup of cluster %s but the cluster file is for %s: choose another backup, or pass --other-cluster: %w",
			name, found.Cluster, e.Config.Name, cluster.ErrConflict)
	}
	if !may.OtherCluster {
		if err := e.checkSealingKey(file); err != nil {
			return found, "", err
		}
	}
	if err := e.restoreAuthority(found.Authority, may.Replace); err != nil {
		return found, "", err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return found, "", err
	}
	b, err := backup.NewReader(file)
	if err != nil {
		return found, "", err
	}
	kept, err = e.replace(ctx, state.MarkRestored(b.Rows(), time.Now(), found.Time), may.Replace)
	return found, kept, err
}

// replace overwrites the store with the rows of a backup, and revokes all other controllers.
func (e Environment) replace(ctx context.Context, rows iter.Seq2[store.RawRow, error], force bool) (kept string, err error) {
	former := e.storedControllers(ctx)
	if err := e.checkOthersStopped(ctx, former); err != nil {
		return "", err
	}
	if force {
		rows = withMessagesOf(e.storedChannels(ctx), rows)
	}
	if kept, err = e.replaceRows(ctx, withoutControllers(rows, &former), force); err != nil {
		return kept, err
	}
	return kept, e.revokeOthers(former)
}

func (e Environment) replaceRows(ctx context.Context, rows iter.Seq2[store.RawRow, error], force bool) (kept string, err error) {
	if !e.external() {
		_, err := etcdembed.Restore(ctx, e.etcdServer(e.logger()), rows, force)
		return "", err
	}
	b, err := e.existing(ctx)
	if err != nil {
		return "", err
	}
	if force {
		kept, err = e.keepReplaced(ctx, b)
	}
	if err == nil {
		_, err = store.Replace(ctx, b, rows, force)
	}
	return kept, errors.Join(err, b.Close())
}

// keepReplaced saves what an etcd cluster holds before it is replaced. A restore that was cut short
// has nothing worth keeping.
func (e Environment) keepReplaced(ctx context.Context, b store.Backend) (string, error) {
	if holds, err := store.Occupied(ctx, b); err != nil || !holds {
		return "", err
	}
	write, err := backup.Begin(ctx, e.Config.Name, b)
	if err != nil {
		return "", fmt.Errorf("keep what is replaced: %w", err)
	}
	return e.keep("replaced", write)
}

// keep saves a backup in the controller's directory, under a name that begins with what it is.
func (e Environment) keep(what string, write func(io.Writer) error) (name string, err error) {
	directory := e.Config.Controller.Directory
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return "", fmt.Errorf("keep what the store holds: %w", err)
	}
	// The caller has exclusive access to the store, so any partial backup is left from a crash.
	if err := backupfile.RemovePartial(directory, what+"-"); err != nil {
		return "", fmt.Errorf("keep what the store holds: %w", err)
	}
	name = filepath.Join(directory, what+"-"+time.Now().UTC().Format("20060102T150405.000000")+".backup")
	if _, err := backupfile.Save(name, write); err != nil {
		return "", fmt.Errorf("keep what the store holds: %w", err)
	}
	return name, nil
}
