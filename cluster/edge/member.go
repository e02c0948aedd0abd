package edge

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/cluster/edge/reach"
	"github.com/ciaocloud/ciao/cluster/edge/view"
)

// member is the state of a running daemon.
type member struct {
	self       peer.Ref
	dir        string
	membership *Membership
	host       edgeapi.LocalHost
	dialer     peer.Dialer
	scale      peer.Scale
	logger     *slog.Logger
	ledger     *ledger
	book       *addressBook
	roster     roster
	reach      *reach.Reach
	guests     reach.Local // nil if reach does not run

	life      context.Context // ends with the daemon; cleaning up outlives a request, but not this
	started   time.Time
	gossiped  chan struct{}       // closed after the first round
	admission *semaphore.Weighted // each placement on this member holds 1; exit takes all

	mu     sync.Mutex // never held across I/O
	view   *view.View[string, netip.Addr]
	dialed dialBack

	naming sync.Mutex
	runs   map[string]*run // in progress, by the names of their containers
}

// Run is the daemon. It closes both listeners, and returns nil when ctx ends.
func Run(ctx context.Context, config Config) error {
	defer config.Listener.Close()
	defer config.Socket.Close()
	group, ctx := errgroup.WithContext(ctx)
	m, err := newMember(ctx, config)
	if err != nil {
		return err
	}
	server := peer.NewServer(m.dialer, peer.Service{
		Host:     gossipingHost{m.host, m},
		Place:    m.admit,
		Swap:     m.answerSwap,
		Farewell: m.farewellFrom,
		Contacts: m.contacts,
	}, m.logger)
	if m.guests != nil {
		server.HandleReach(m.reach.Serve)
		group.Go(func() error { return m.reach.Run(ctx, config.Agents) })
	}
	group.Go(func() error { return server.Serve(ctx, config.Listener) })
	group.Go(func() error { return m.serveSocket(ctx, config.Socket) })
	for _, loop := range []func(context.Context){m.gossip, m.announce, m.repeatStops} {
		group.Go(func() error { loop(ctx); return nil })
	}
	m.logger.Info("member started", "id", m.self.ID, "address", m.self.Address)
	if config.Ready != nil {
		config.Ready()
	}
	return group.Wait()
}

func newMember(ctx context.Context, config Config) (*member, error) {
	address := config.Address.Unmap()
	if !peer.Usable(address) {
		return nil, edgeapi.Errorf(cluster.ErrInvalid, "%s cannot be a member's address; use a unicast address of this machine", address)
	}
	membership, err := Load(config.Dir)
	if err != nil {
		return nil, err
	}
	scale := peer.Scale(max(1, config.TimeScale))
	m := &member{
		self:       peer.Ref{ID: membership.ID(), Address: address},
		dir:        config.Dir,
		membership: membership,
		host:       config.Host,
		dialer:     peer.Dialer{Identity: membership.Identity, Source: address, Scale: scale, Dial: config.dial},
		scale:      scale,
		logger:     cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
		life:       ctx,
		started:    time.Now(),
		gossiped:   make(chan struct{}),
		admission:  semaphore.NewWeighted(maxAdmissions),
		runs:       map[string]*run{},
	}
	m.view = view.New(view.Config[string, netip.Addr]{
		ID:     m.self.ID,
		Addr:   address,
		Seed:   rand.Uint64(),
		Accept: func(id string, other netip.Addr) bool { return peer.ValidID(id) && peer.Reachable(address, other) },
	})
	m.reach, m.guests = m.newReach(config), config.Guests
	m.book = openAddressBook(config.Dir, writer[addresses](config, addressesFile), m.logger)
	m.ledger, err = openLedger(config.Dir, writer[records](config, recordsFile), m.logger)
	return m, err
}

func writer[T any](config Config, name string) func(T) error {
	return func(content T) error {
		write := func() error { return writeFile(config.Dir, name, content) }
		if config.write != nil {
			return config.write(name, write)
		}
		return write()
	}
}

// look calls f with the lock held, and with the time on the view's clock.
func (m *member) look(f func(now time.Duration)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(time.Duration(float64(time.Since(m.started)) / float64(m.scale)))
}

// within returns a context that ends after a stretched duration.
func (m *member) within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, m.scale.Of(d))
}

func (m *member) leaving() bool { return m.ledger.read().Leaving }

// inParallel calls f for each item, at most limit at a time.
func inParallel[T any](items []T, limit int, f func(T)) {
	var group errgroup.Group
	group.SetLimit(limit)
	for _, item := range items {
		group.Go(func() error { f(item); return nil })
	}
	_ = group.Wait() // there are no errors
}
