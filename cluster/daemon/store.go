package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdstore"
	"github.com/ciaocloud/ciao/cluster/controller/store/volatile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// storeTimeout is how long a controller waits for its store when it starts.
const storeTimeout = 30 * time.Second

// controllerStore is the store of a running controller.
type controllerStore interface {
	// Run does the store's background work until ctx ends.
	Run(ctx context.Context) error
	Close() error
}

// durable is a store in etcd.
type durable struct{ *store.DB }

// Run ends when the store can no longer work, as after a disk failure: a new process may.
func (d durable) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-d.Done():
		return fmt.Errorf("the store has failed: %w", d.Err())
	}
}

// startStore opens the store that the cluster file asks for.
func (e Environment) startStore(ctx context.Context, logger *slog.Logger) (*store.DB, controllerStore, error) {
	settings := e.Config.Controller
	if err := settings.CheckStore(); err != nil {
		return nil, nil, err
	}
	if settings.Store.Memory {
		s, err := volatile.Open(ctx, settings.NodesFile(), logger)
		if err != nil {
			return nil, nil, err
		}
		return s.DB, s, nil
	}
	db, err := e.openStore(ctx, logger)
	if err != nil {
		return nil, nil, err
	}
	if err := volatile.Forget(settings.NodesFile()); err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return db, durable{db}, nil
}

// errInMemory refuses commands that work on the store of a stopped controller.
var errInMemory = fmt.Errorf("%w: the store is in memory, and exists only in a running controller; "+
	"use `ciao store backup FILE` while it runs, or remove controller.store.memory from the cluster file to restore a backup", cluster.ErrConflict)

// openStore opens the embedded etcd, or connects to the one that the cluster file names.
func (e Environment) openStore(ctx context.Context, logger *slog.Logger) (*store.DB, error) {
	ctx, cancel := context.WithTimeout(ctx, e.scaled(storeTimeout))
	defer cancel()
	if !e.external() {
		return etcdembed.Open(ctx, e.etcdServer(logger), e.schema(logger))
	}
	settings, err := e.etcdCluster(logger)
	if err != nil {
		return nil, err
	}
	return etcdstore.Open(ctx, settings, e.schema(logger))
}

// schema returns the store's schema, set up to apply time_scale and to back up before a migration.
func (e Environment) schema(logger *slog.Logger) store.Schema {
	schema := state.Schema()
	schema.TimeScale = e.Config.TimeScale
	schema.Before = func(_ context.Context, s store.Snapshot) error {
		kept, err := e.keep("before-migration", func(w io.Writer) error {
			_, err := backup.Write(w, e.Config.Name, time.Now(), s)
			return err
		})
		if err == nil {
			logger.Info("the store is migrated; an older program can restore the backup", "backup", kept)
		}
		return err
	}
	return schema
}

// external reports whether the state is in an external etcd cluster.
func (e Environment) external() bool { return len(e.Config.Controller.Store.Endpoints) > 0 }

func (e Environment) etcdServer(logger *slog.Logger) etcdembed.Config {
	return etcdembed.Config{Dir: e.Config.Controller.StoreDirectory(), Log: logger, TimeScale: e.Config.TimeScale}
}

// etcdCluster is how the etcd cluster is reached. The certificate is read again for each
// connection, so that it can be renewed.
func (e Environment) etcdCluster(logger *slog.Logger) (etcdstore.Config, error) {
	c := e.Config.Controller.Store
	security := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CA != "" {
		roots, err := certs.LoadPool(c.CA)
		if err != nil {
			return etcdstore.Config{}, err
		}
		security.RootCAs = roots
	}
	if c.Certificate != "" {
		source := certs.Source(c.Certificate, c.Key, logger)
		// Fail now: later, the error would look like a connection timeout.
		if _, err := source(); err != nil {
			return etcdstore.Config{}, err
		}
		security.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return source() }
	}
	return etcdstore.Config{Endpoints: c.Endpoints, TLS: security, Prefix: c.Prefix, Log: logger}, nil
}
