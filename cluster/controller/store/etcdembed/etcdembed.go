// Package etcdembed runs an etcd server inside the process, for a store that needs nothing but a
// data directory. Every acknowledged write survives a kill at any time, and on a full disk only
// writes that make room are accepted. Start reading at [Open]; maintain.go keeps the database
// small, and full_disk.go watches the disk.
//
// Requests are function calls. A lone server has no listener, and its address is only a label, so
// the data directory can be moved. With [Peers], the server is one member of a replicated store;
// the files member*.go hold all that a lone server does not need.
package etcdembed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdstore"

	"github.com/gofrs/flock"
)

// Config of a server.
type Config struct {
	// Dir is the data directory, which belongs to this server alone. It is made with mode 0700.
	Dir string
	// QuotaBytes bounds the bytes in use; zero means store.DefaultQuotaBytes. With its free pages,
	// the database file can be twice as large.
	QuotaBytes int64
	// ReserveBytes is how much disk space must stay free. With less, writes are refused. Zero means
	// 64 MiB.
	ReserveBytes uint64
	// Log receives etcd's warnings and errors.
	Log *slog.Logger
	// Peers makes the server a member of a replicated store; nil is a lone server.
	Peers *Peers
	// TimeScale, if above 1, extends the request timeout of a single-member etcd.
	TimeScale float64

	token  string   // from which etcd derives the ids of a new store; empty means "ciao"
	listen *url.URL // for clients, in tests only
	batch  int      // after so many writes they are moved to the database; zero is etcd's own limit
}

const (
	startTimeout = 60 * time.Second
	closeTimeout = 10 * time.Second

	// segmentBytes of a file of the write-ahead log, of which etcd allocates two in advance.
	segmentBytes = 16 << 20
	// prefix of the keys.
	prefix = "ciao"
)

var errClosed = errors.New("etcd server was closed")

// smallSegments sets a size that etcd reads from a package variable, once, before any server runs.
var smallSegments = sync.OnceFunc(func() { wal.SegmentSizeBytes = segmentBytes })

// Server is a running etcd.
type Server struct {
	config Config
	lock   *flock.Flock
	room   *room
	etcd   *embed.Etcd
	client *clientv3.Client
	member *member // nil for a lone server

	ctx  context.Context // ends, with the cause, when the server is closed or has failed
	stop context.CancelCauseFunc
	work sync.WaitGroup
	kick chan struct{} // asks for maintenance now
	once sync.Once
	halt func() // calls shut at most once

	broken    atomic.Pointer[error] // the first failure, also while the server is being closed
	allocated atomic.Int64          // size of the database's file; see allocate
	written   atomic.Int64          // bytes committed since the revision marked
	marked    atomic.Int64          // see tidy
}

// Open starts a server and opens the store on it. Closing the store closes the server.
func Open(ctx context.Context, c Config, schema store.Schema) (*store.DB, error) {
	b, err := OpenBackend(ctx, c)
	if err != nil {
		return nil, err
	}
	return store.Open(ctx, b, schema, c.Log)
}

// OpenBackend starts a server and gives raw access to its rows. Closing the backend closes the
// server.
func OpenBackend(ctx context.Context, c Config) (store.Backend, error) {
	s, err := Start(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := s.Ready(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return &owner{s.Backend()}, nil
}

// owner is a backend that closes the server.
type owner struct{ *Backend }

func (o *owner) Close() error { return errors.Join(o.Backend.Close(), o.server.Close()) }

// Start starts a server and waits until it can be used. With Peers it only waits until the member
// runs, which needs no quorum; see [Server.Ready]. Close the server afterwards.
func Start(ctx context.Context, c Config) (*Server, error) {
	c, lock, err := c.own()
	if err != nil {
		return nil, err
	}
	s := &Server{config: c, lock: lock, room: c.room(), kick: make(chan struct{}, 1)}
	s.ctx, s.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	s.halt = sync.OnceFunc(s.shut)
	smallSegments()
	start := s.start
	if c.Peers != nil {
		s.member = newMember(s)
		start = s.member.start
	}
	s.work.Add(1) // a member may stop itself at once, and shut must wait for all its goroutines
	if err = start(ctx); err == nil {
		s.work.Go(s.maintain)
	}
	s.work.Done()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start etcd in %s: %w", c.Dir, err), s.Close())
	}
	return s, nil
}

func (c Config) withDefaults() Config {
	if c.QuotaBytes == 0 {
		c.QuotaBytes = store.DefaultQuotaBytes
	}
	if c.ReserveBytes == 0 {
		c.ReserveBytes = 64 << 20
	}
	return c
}

// own completes the configuration and locks the data directory.
func (c Config) own() (Config, *flock.Flock, error) {
	c = c.withDefaults()
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return c, nil, fmt.Errorf("data directory: %w", err)
	}
	lock, err := lockDir(c.Dir)
	return c, lock, err
}

// start starts a lone server.
func (s *Server) start(ctx context.Context) error {
	// a start must succeed on a full disk, so that somebody can make room
	if err := s.room.check(true); err != nil {
		return err
	}
	if err := s.config.begin(); err != nil {
		return err
	}
	if err := s.config.checkAlone(); err != nil {
		return err
	}
	starting.Lock()
	defer starting.Unlock()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := s.launch(ctx, s.etcdConfig()); err != nil {
		return err
	}
	s.work.Go(func() { s.campaign(ctx) })
	select {
	case <-s.etcd.Server.ReadyNotify():
	case err := <-s.etcd.Err():
		return err
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	case <-ctx.Done():
		return fmt.Errorf("it was not ready in time: %w", context.Cause(ctx))
	}
	s.client = v3client.New(s.etcd.Server)
	if err := s.allocate(); err != nil {
		return err
	}
	return s.config.finish()
}

// launch starts etcd, and does not wait for a leader. The caller holds starting.
func (s *Server) launch(ctx context.Context, c *embed.Config) error {
	started := make(chan error, 1)
	// This has its own goroutine, because what would make etcd end the process only ends the
	// goroutine.
	s.work.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				started <- fmt.Errorf("its files are damaged; restore a backup: %v", p)
			}
		}()
		var err error
		s.etcd, err = embed.StartEtcd(c)
		started <- err
	})
	select {
	case err := <-started:
		return err
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	case <-ctx.Done():
		return fmt.Errorf("it did not start in time: %w", context.Cause(ctx))
	}
}

// etcdConfig is for a small server with one member that is started often.
func (s *Server) etcdConfig() *embed.Config {
	c := embed.NewConfig()
	label := url.URL{Scheme: "unix", Host: "ciao"}
	c.Name = "ciao"
	c.Dir = s.config.files()
	c.InitialCluster = c.Name + "=" + label.String()
	c.InitialClusterToken = cmp.Or(s.config.token, "ciao")
	c.AdvertisePeerUrls = []url.URL{label}
	c.ListenPeerUrls, c.ListenClientUrls, c.ListenClientHttpUrls, c.AdvertiseClientUrls = nil, nil, nil, nil
	if s.config.listen != nil {
		c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{*s.config.listen}, []url.URL{*s.config.listen}
	}
	c.EnableGRPCGateway = false
	c.AuthToken = "" // there are no users

	// A single member sends no heartbeats, so frequent ticks would only waste CPU time when idle.
	// So would frequent moves from the log, which has every write, to the database.
	c.TickMs = 500
	c.BackendBatchInterval = time.Second
	c.BackendBatchLimit = s.config.batch
	// etcd's request timeout is 5 s plus two election timeouts, which can be at most 50 s each.
	c.ElectionMs = uint(min(2500*max(s.config.TimeScale, 1), 50000))
	c.InitialElectionTickAdvance = true
	c.PreVote = false

	c.QuotaBackendBytes = s.config.fileLimit()
	c.MaxRequestBytes = store.MaxTransactionBytes
	c.MaxTxnOps = store.MaxOperations
	c.AutoCompactionRetention = "0" // maintain does it
	// Applied transactions are kept in memory for followers, and there are none.
	c.SnapshotCount, c.SnapshotCatchUpEntries = 1000, 100
	c.MaxWalFiles, c.MaxSnapFiles = 2, 2
	c.BackendFreelistType = "map"

	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(s.logger())
	return c
}

// Backend gives a store access. Several may use one server.
func (s *Server) Backend() *Backend {
	if s.member != nil {
		return &Backend{Backend: etcdstore.NewWith(s.client, prefix, s.member.txn), server: s}
	}
	return &Backend{Backend: etcdstore.NewWith(s.client, prefix, v3rpc.NewQuotaKVServer(s.etcd.Server).Txn), server: s}
}

// Done is closed when the server is closed, has failed, or has stopped itself.
func (s *Server) Done() <-chan struct{} { return s.ctx.Done() }

// Err returns nil until Done is closed, and then the reason why the server stopped. A member that
// has stopped itself returns [ErrRemoved] or [ErrDiskFull], and must still be closed.
func (s *Server) Err() error {
	if s.ctx.Err() == nil {
		return nil
	}
	return context.Cause(s.ctx)
}

// fail ends the server after an error for which etcd would end the process. Its goroutines may hold
// locks for ever, and only the end of the process frees everything. All acknowledged writes are on
// disk.
func (s *Server) fail(err error) {
	err = fmt.Errorf("etcd has failed: %w", err)
	if s.config.Peers != nil {
		err = fmt.Errorf("%w; if this repeats, demote this controller and promote it again", err)
	}
	s.broken.CompareAndSwap(nil, &err)
	s.stop(err)
}

// Close stops the server and waits for it. A member that leads hands over first. Close returns an
// error if etcd's last writes fail.
func (s *Server) Close() error {
	var err error
	s.once.Do(func() {
		if s.member != nil {
			s.member.resign()
		}
		s.stop(errClosed)
		failed := !errors.Is(s.Err(), errClosed) && s.broken.Load() != nil
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.halt()
		}()
		limit := closeTimeout
		if failed {
			limit = time.Second
		}
		select {
		case <-done:
			err = s.lock.Close()
			if broken := s.broken.Load(); broken != nil && !failed {
				err = errors.Join(*broken, err)
			}
		case <-time.After(limit):
			// The data directory stays locked until the process ends, because etcd may still write
			// to it.
			if !failed {
				err = fmt.Errorf("etcd in %s did not stop within %v", s.config.Dir, limit)
			}
		}
	})
	return err
}

func (s *Server) shut() {
	s.work.Wait()
	if s.member != nil {
		s.member.shut()
	}
	if s.client != nil {
		s.client.Close()
	}
	if s.etcd != nil {
		s.etcd.Close()
	}
}
