package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
	"github.com/ciaocloud/ciao/ssntp"
)

// Config configures a scheduler. Server is required, without its Owner. Every other zero field has
// a default.
type Config struct {
	Server     ssntp.ServerConfig
	Overcommit cluster.Overcommit // default cluster.DefaultOvercommit
	Policy     placement.Policy   // default placement.FirstFit
	// Reservation is how long a decision counts until its node reports the instance. The default,
	// 90 s, is longer than a controller waits for the network between decision and start.
	Reservation time.Duration
	// Settle is how long nodes may take to connect after the scheduler's start. Until then no
	// refusal is called permanent. Default 10 s.
	Settle time.Duration
	// Statistics is the period of the nodes' samples. A sample counts for three periods, and for at
	// least a minute.
	Statistics time.Duration
	TimeScale  float64 // multiplies every duration; default 1
	Logger     *slog.Logger
	// Revocations takes lists of revoked certificates, which Server.Admit checks. Nil ignores them.
	Revocations Revocations
}

// Revocations is the scheduler's list of revoked certificates.
type Revocations interface {
	// Take puts a newer list (DER) into force.
	Take(list []byte) error
}

// Scheduler is the hub, the server of all daemons. Make it with New.
type Scheduler struct {
	*ssntp.Server
	logger     *slog.Logger
	revoked    Revocations
	explains   errgroup.Group // accepted requests for explanations
	rehearsing chan struct{}  // one element for each that is being computed
	patience   time.Duration  // for which a peer is silent before its session ends

	mu          sync.Mutex
	cluster     *placement.Cluster
	inventories map[ssntp.ID]*inventory // incomplete ones
	placed      uint64                  // instances for which there was a node
	refused     uint64                  // and for which there was none
}

// New checks the configuration and makes the scheduler and its server.
func New(config Config) (*Scheduler, error) {
	s := &Scheduler{
		logger:      cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
		cluster:     placement.New(config.placement(time.Now())),
		inventories: map[ssntp.ID]*inventory{},
		revoked:     config.Revocations,
		rehearsing:  make(chan struct{}, maxRehearsals),
	}
	s.explains.SetLimit(maxExplains)
	limits := config.Server.Limits.Scale(1) // with the defaults
	s.patience = limits.Silence + limits.Resume
	config.Server.Owner = s
	var err error
	if s.Server, err = ssntp.NewServer(config.Server); err != nil {
		return nil, fmt.Errorf("make the scheduler's server: %w", err)
	}
	return s, nil
}

// Run serves the listener until ctx ends, and waits for everything it started.
func (s *Scheduler) Run(ctx context.Context, listener net.Listener) error {
	s.logger.Info("scheduler listens", "address", listener.Addr().String())
	return errors.Join(s.Server.Run(ctx, listener), s.explains.Wait())
}

// Present are the connected peers, in no order.
func (s *Scheduler) Present() []ssntp.Identity { return s.Server.Connected() }

func (c Config) placement(now time.Time) placement.Config {
	scale := cmp.Or(c.TimeScale, 1)
	return placement.Config{
		Overcommit:  cmp.Or(c.Overcommit, cluster.DefaultOvercommit()),
		Policy:      c.Policy,
		Reservation: time.Duration(scale * float64(cmp.Or(c.Reservation, 90*time.Second))),
		SampleLife:  time.Duration(scale * float64(max(3*c.Statistics, time.Minute))),
		Settled:     now.Add(time.Duration(scale * float64(cmp.Or(c.Settle, 10*time.Second)))),
	}
}
