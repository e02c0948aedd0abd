// Package looptest gives the tests of control loops and use cases a store, and runs their loops.
package looptest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/internal/require"
)

// Open returns an empty store in memory, which closes when the test ends.
func Open(t testing.TB) *store.DB {
	t.Helper()
	db, err := memstore.Open(t.Context(), state.Schema(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// Write commits a transaction that must succeed.
func Write(t testing.TB, s store.Store, change func(store.Tx) error) {
	t.Helper()
	_, err := s.Update(t.Context(), change)
	require.NoError(t, err)
}

// PutTenant stores a tenant that uses nothing yet.
func PutTenant(tx store.Tx, tenant cluster.Tenant) error {
	return errors.Join(state.Tenants.Put(tx, tenant), state.Usages.Put(tx, state.UsageRow{Tenant: tenant.ID}))
}

// Lead runs loops until the test ends or stop is called, which waits for them. An error of a loop
// fails the test. Without a logger in env, they log to the test.
func Lead(t testing.TB, env loop.Env, loops ...loop.Func) (stop func()) {
	env.Logger = cmp.Or(env.Logger, slog.New(slog.NewTextHandler(t.Output(), nil)))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, run := range loops {
		running.Go(func() {
			if err := run(ctx, env); err != nil {
				t.Error(err)
			}
		})
	}
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}
