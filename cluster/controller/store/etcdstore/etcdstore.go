// Package etcdstore keeps a store's rows in an etcd cluster, which several processes can share. A
// row is the key prefix/table/key, a store's transaction is one of etcd's, and the revisions are
// etcd's own. Start reading at [Open] and [Backend].
//
// Nothing else may use the prefix. Whoever runs etcd has to compact its history (auto-compaction);
// a store that missed some of it reads everything again.
package etcdstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Config says which etcd cluster to use.
type Config struct {
	// Endpoints are URLs such as https://10.0.0.1:2379.
	Endpoints []string
	// TLS configures the connections; nil is none.
	TLS *tls.Config
	// Prefix begins all keys. It has at most 127 bytes and no slash at its end. Clusters that share
	// an etcd need different ones.
	Prefix string
	// Log receives messages about the connection.
	Log *slog.Logger
}

const (
	maxPrefix = 127
	// openTimeout bounds the opening, which reads all rows.
	openTimeout = time.Minute
	// connectTimeout includes the TLS handshake. It is the same for every attempt, so an overloaded
	// machine that needs longer never connects.
	connectTimeout = 15 * time.Second
)

// Open connects to etcd and opens the store. If etcd does not answer before ctx ends, or within a
// minute, the error is store.ErrUnavailable.
func Open(ctx context.Context, c Config, schema store.Schema) (*store.DB, error) {
	b, err := Connect(ctx, c)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	db, err := store.Open(ctx, b, schema, c.Log)
	if errors.Is(err, context.DeadlineExceeded) {
		err = unanswered(context.WithoutCancel(ctx), c, err)
	}
	return db, err
}

// Connect connects to etcd and gives raw access to its rows. It fails like Open.
func Connect(ctx context.Context, c Config) (*Backend, error) {
	if len(c.Prefix) == 0 || len(c.Prefix) > maxPrefix {
		return nil, fmt.Errorf("etcd prefix %q: use 1 to %d bytes", c.Prefix, maxPrefix)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            c.Endpoints,
		TLS:                  c.TLS,
		Logger:               zap.NewNop(),
		DialKeepAliveTime:    5 * time.Second,
		DialKeepAliveTimeout: 5 * time.Second,
		PermitWithoutStream:  true,
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 3 * time.Second},
			MinConnectTimeout: connectTimeout,
		})},
	})
	if err != nil {
		return nil, fmt.Errorf("etcd client for %v: %w", c.Endpoints, err)
	}
	b := New(client, c.Prefix)
	trial, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	_, err = client.Get(trial, b.prefix, clientv3.WithCountOnly())
	if err == nil {
		if err := checkVersions(trial, client, c.Endpoints); err != nil {
			return nil, errors.Join(err, b.Close())
		}
		return b, nil
	}
	if trial.Err() != nil {
		err = unanswered(context.WithoutCancel(ctx), c, err)
	} else {
		err = classify(err)
	}
	return nil, errors.Join(err, b.Close())
}

// unanswered says why etcd did not answer in time.
func unanswered(ctx context.Context, c Config, err error) error {
	if why := reason(ctx, c); why != nil {
		return fmt.Errorf("cannot reach etcd at %s; start it, or correct endpoints and certificates: %w: %w", strings.Join(c.Endpoints, ", "), why, store.ErrUnavailable)
	}
	return fmt.Errorf("etcd at %s does not answer; check that a majority of its members are running: %w: %w", strings.Join(c.Endpoints, ", "), err, store.ErrUnavailable)
}

// Backend is one process's access to the rows in an etcd.
type Backend struct {
	client *clientv3.Client
	prefix string // with a slash at its end
	txn    Txn
	stream atomic.Pointer[string] // names the gRPC stream of the open watch; nil without one
}

var _ store.Backend = (*Backend)(nil)

// Txn sends one transaction to etcd. Commits do not use the client's builder, which copies each key
// and value several times.
type Txn func(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)

// New returns a backend that uses a client, and closes it at the end.
func New(client *clientv3.Client, prefix string) *Backend {
	kv := clientv3.RetryKVClient(client)
	return NewWith(client, prefix, func(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
		return kv.Txn(ctx, r, grpc.WaitForReady(true))
	})
}

// NewWith is New for a client that has no connection, because its server is in this process.
func NewWith(client *clientv3.Client, prefix string, txn Txn) *Backend {
	return &Backend{client: client, prefix: prefix + "/", txn: txn}
}

// Close closes the client.
func (b *Backend) Close() error { return b.client.Close() }

// Commit implements store.Backend.
func (b *Backend) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	request := &pb.TxnRequest{Compare: make([]*pb.Compare, len(c.Compares)), Success: make([]*pb.RequestOp, len(c.Writes))}
	for i, k := range c.Compares {
		request.Compare[i] = &pb.Compare{
			Key:         []byte(b.prefix + k.Path),
			Result:      pb.Compare_EQUAL,
			Target:      pb.Compare_MOD,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: int64(k.Revision)},
		}
	}
	for i, w := range c.Writes {
		key, op := []byte(b.prefix+w.Path), &pb.RequestOp{}
		if w.Value == nil {
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}
		} else {
			op.Request = &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: w.Value}}
		}
		request.Success[i] = op
	}
	answer, err := b.txn(ctx, request)
	if err != nil {
		return 0, classifyCommit(clientv3.ContextError(ctx, err))
	}
	revision := store.Revision(answer.Header.Revision)
	if !answer.Succeeded {
		return revision, store.ErrConflict
	}
	return revision, nil
}

// Current implements store.Backend. The empty read goes through etcd's consensus, and the request
// for progress makes the watch report how far it is.
func (b *Backend) Current(ctx context.Context) (store.Revision, error) {
	answer, err := b.client.Get(ctx, b.prefix, clientv3.WithCountOnly())
	if err != nil {
		return 0, classify(err)
	}
	if stream := b.stream.Load(); stream != nil {
		if err := b.client.RequestProgress(onStream(ctx, *stream)); err != nil {
			return 0, classify(err)
		}
	}
	return store.Revision(answer.Header.Revision), nil
}
