// Package loop runs the rounds of control loops, and their calls to nodes. A loop is a package with
// a pure plan and a Run of type [Func]. It reads and writes the tables of package state, and talks
// to other loops only through them. The leader starts every loop anew for each term, so a loop must
// be able to continue from the store alone.
package loop

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// Env is what a loop works with. Store and Logger are required.
type Env struct {
	Store      store.Store // refuses transactions once the term is over
	Logger     *slog.Logger
	Site       state.Site
	Overcommit cluster.Overcommit
	// StoreSize is store.DB.Size; nil does not know.
	StoreSize func() (used, quota int64)
	// Statistics returns a node's latest sample. If it is nil, moves ignore free disk space.
	Statistics func(node string) (cluster.NodeStatistics, bool)
	// Nodes may be nil. Services then neither pull images early nor save the logs of failures.
	Nodes Nodes
	// Tasks runs long tasks on nodes; nil if nodes cannot reach this controller.
	Tasks task.Runner
	// Address is where nodes reach this controller's API, host:port. It is set if Tasks is.
	Address string
	// Unseal is secret.Vault.OpenRepository. It is set if Tasks is.
	Unseal func(cluster.Repository) (task.Repository, error)
	// Keys is a secret.Vault. It is set if Tasks is.
	Keys Keys
	// Proxy reaches the ingress on nodes. It is set if Tasks is.
	Proxy Proxy
	// TimeScale multiplies deadlines; zero is 1.
	TimeScale float64
	// UpdateWatch is how long updated instances without a health check must stay up; zero is 5 s.
	// Simulated clusters shorten it.
	UpdateWatch time.Duration
}

// Proxy speaks the protocol of package routing with a node until the stream or ctx ends. It first
// reads updates when the node has joined, and may read once more after it has returned.
type Proxy func(ctx context.Context, node string, updates io.Reader, statuses io.Writer) error

// Keys encrypts and decrypts the private keys of the ingress.
type Keys interface {
	SealKey(binding string, key []byte) []byte
	OpenKey(binding string, sealed []byte) (key []byte, ok bool)
	OpenSecret(cluster.Secret) (value []byte, ok bool)
}

// Nodes sends requests to the nodes of instances, which are given by id.
type Nodes interface {
	// Log writes the last lines that an instance has printed.
	Log(ctx context.Context, instance string, lines int, w io.Writer) error
	// Pull returns when an instance's node has an image for the instance's tenant.
	Pull(ctx context.Context, instance string, pull cluster.ImagePull) error
}

// Func runs a loop. It returns nil when ctx ends; an error ends the controller.
type Func func(ctx context.Context, env Env) error

// Round does what the store calls for. It returns when it is due again even if nothing changes, or
// the zero time.
type Round func(ctx context.Context) (due time.Time, err error)

// retryAfter is the pause after a round that failed.
const retryAfter = time.Second

var errClosed = fmt.Errorf("controller: %w: the store has closed", cluster.ErrUnavailable)

func names(tables []store.AnyTable) (names []string) {
	for _, table := range tables {
		names = append(names, table.Untyped().Name())
	}
	return names
}

// Follow runs a round at once, after each change of the tables, and when it is due. Changes that
// arrive together cause one round. A round that fails is logged and repeated after a pause. Follow
// returns nil when ctx ends, and an error if the store closes.
func Follow(ctx context.Context, env Env, round Round, tables ...store.AnyTable) error {
	return follow(ctx, env, nil, round, tables)
}

// follow also runs a round after each nudge.
func follow(ctx context.Context, env Env, nudges <-chan struct{}, round Round, tables []store.AnyTable) error {
	// a round reads the newest rows, so a resync can stand for any number of commits
	commits := env.Store.Watch(ctx, store.WatchOptions{Buffer: 1, Tables: names(tables)})
	var alarm <-chan time.Time
	for wake := commits; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-alarm:
		case <-nudges:
		case _, open := <-wake:
			if !open && ctx.Err() == nil {
				return errClosed
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		due, err := round(ctx)
		wake, alarm = commits, nil
		switch {
		case err != nil && ctx.Err() == nil:
			env.Logger.Warn("a control loop failed; retrying", slog.Any("error", err))
			wake, alarm = nil, time.After(retryAfter)
		case !due.IsZero():
			alarm = time.After(time.Until(due))
		}
	}
}
