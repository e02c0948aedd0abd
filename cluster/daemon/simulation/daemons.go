package simulation

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/auth/audit"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/leader"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/reconciler"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	storebackup "github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/scheduler"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// loopback is the host on which everything listens.
const loopback = "127.0.0.1"

func listen(ctx context.Context) (net.Listener, error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", loopback+":0")
	if err != nil {
		return nil, fmt.Errorf("listen on the loopback: %w", err)
	}
	return listener, nil
}

// source issues a daemon's certificate, which stays the same.
func (s *simulation) source(id ssntp.ID, roles ssntp.Role, names ...string) (func() (*tls.Certificate, error), error) {
	pair, err := s.authority.Issue(certs.Node(id, roles, names...))
	if err != nil {
		return nil, err
	}
	certificate := pair.TLS()
	return func() (*tls.Certificate, error) { return certificate, nil }, nil
}

// link is the configuration of a daemon's connection to the scheduler.
func (s *simulation) link(id ssntp.ID, roles ssntp.Role, handler ssntp.Handler) (ssntp.ClientConfig, error) {
	certificate, err := s.source(id, roles)
	return ssntp.ClientConfig{
		Addresses: []string{s.scheduler}, Certificate: certificate, Roots: s.authority.Pool(), Handler: handler,
		Limits: s.limits(), Logger: s.logger,
	}, err
}

func (s *simulation) limits() ssntp.Limits { return ssntp.Limits{}.Scale(s.config.TimeScale) }

func (s *simulation) startScheduler(ctx context.Context) error {
	certificate, err := s.source(ssntp.NewID(), ssntp.RoleScheduler, loopback)
	if err != nil {
		return err
	}
	service, err := scheduler.New(scheduler.Config{
		Server:    ssntp.ServerConfig{Certificate: certificate, Roots: s.authority.Pool(), Limits: s.limits(), Logger: s.logger},
		Policy:    placement.Named(cluster.PlacementPolicy(s.config.Placement)),
		TimeScale: s.config.TimeScale, Logger: s.logger,
	})
	if err != nil {
		return err
	}
	listener, err := listen(ctx)
	if err != nil {
		return err
	}
	s.scheduler, s.hub = listener.Addr().String(), service
	s.parts.Go(func() error { return service.Run(ctx, listener) })
	return nil
}

func (s *simulation) startController(ctx context.Context) (err error) {
	if s.store, err = s.openStore(ctx); err != nil {
		return err
	}
	both, err := newHalves(s.store, s.authority, s.logger, reconciler.Timing{Scale: s.config.TimeScale})
	if err != nil {
		return err
	}
	s.controller = both.Controller
	settings, err := s.link(ssntp.NewID(), ssntp.RoleController, both)
	if err != nil {
		return err
	}
	link, err := ssntp.NewClient(settings)
	if err != nil {
		return err
	}
	both.Attach(link)
	s.parts.Go(func() error { return link.Run(ctx) })
	s.parts.Go(func() error { return both.Run(ctx, link) })
	return s.startAPI(ctx)
}

// halves are a controller: its use cases and its reconciler.
type halves struct {
	*usecase.Controller
	*reconciler.Reconciler
	env loop.Env
}

func newHalves(db store.Store, authority *certs.Authority, logger *slog.Logger, timing reconciler.Timing) (both halves, err error) {
	meter := &state.Meter{}
	both.env = loop.Env{Store: db, Logger: logger}
	if both.Controller, err = usecase.New(usecase.Config{Store: db, Authority: authority, Logger: logger, Meter: meter}); err != nil {
		return both, err
	}
	both.Reconciler, err = reconciler.New(reconciler.Config{Store: db, Authority: authority, Logger: logger, Meter: meter, Timing: timing})
	return both, err
}

// Run runs the reconciler and the control loops.
func (h halves) Run(ctx context.Context, link reconciler.Link) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return h.Reconciler.Run(ctx, link) })
	group.Go(func() error { return leader.Run(ctx, h.env, nil) })
	return group.Wait()
}

// Receive gives each half its frames.
func (h halves) Receive(ctx context.Context, f ssntp.Frame) {
	h.Controller.Receive(ctx, f)
	h.Reconciler.Receive(ctx, f)
}

func (s *simulation) openStore(ctx context.Context) (*store.DB, error) {
	if s.config.Memory {
		return memstore.Open(ctx, state.Schema(), s.logger)
	}
	return etcdembed.Open(ctx, etcdembed.Config{Dir: filepath.Join(s.directory, "etcd"), Log: s.logger}, state.Schema())
}

func (s *simulation) startAPI(ctx context.Context) error {
	pair, err := s.authority.Issue(certs.Web(loopback))
	if err != nil {
		return err
	}
	secrets, err := secret.New(s.store, s.authority)
	if err != nil {
		return err
	}
	server := apiserver.New(apiserver.Config{
		Secrets:    secrets,
		Backups:    &backup.Manager{Store: s.store, Vault: secrets, Tasks: s.controller.RunTask},
		Users:      user.New(user.Config{Store: s.store, Vault: secrets, Logger: s.logger}),
		Audit:      audit.New(s.store, s.logger),
		Members:    &members.Manager{Store: s.store, Unfit: members.ErrNoLauncher},
		Controller: s.controller, Certificate: func() (tls.Certificate, error) { return *pair.TLS(), nil },
		ClientCAs: s.authority.Pool(), Logger: s.logger, Settings: s.shared(),
		Snapshot: func(ctx context.Context) (func(io.Writer) error, error) {
			return storebackup.Begin(ctx, "simulation", s.store)
		},
	})
	listener, err := listen(ctx)
	if err != nil {
		return err
	}
	s.api = listener.Addr().String()
	s.parts.Go(func() error { return server.Run(ctx, listener) })
	return nil
}

// shared are the settings of machines that join.
func (s *simulation) shared() api.SharedSettings {
	usual := cluster.DefaultOvercommit()
	return api.SharedSettings{
		Name: "simulation", TimeScale: max(s.config.TimeScale, 1),
		Scheduler: api.SharedScheduler{Addresses: []string{s.scheduler}, CPURatio: usual.CPU, MemoryRatio: usual.Memory, DiskRatio: usual.Disk},
		Network:   api.SharedNetwork{Blocked: []string{}},
	}
}

// operator is a client of the API.
func (s *simulation) operator() (*client.Client, error) {
	pair, err := s.authority.Issue(certs.User("operator", "admin"))
	if err != nil {
		return nil, err
	}
	file := func(name string) string { return filepath.Join(s.directory, name) }
	if err := errors.Join(pair.Save(file("certificate.pem"), file("key.pem")), certs.SaveCertificate(file("ca.pem"), s.authority.Certificate)); err != nil {
		return nil, err
	}
	certificate, err := os.ReadFile(file("certificate.pem"))
	key, keyErr := os.ReadFile(file("key.pem"))
	if err := errors.Join(err, keyErr, os.WriteFile(file("operator.pem"), slices.Concat(certificate, key), 0o600)); err != nil {
		return nil, err
	}
	return client.New(client.Config{Controller: s.api, Certificate: file("operator.pem"), CA: file("ca.pem")})
}

// await looks until something holds, seldom enough to leave the processors to what is being waited
// for.
func await(ctx context.Context, holds func() (bool, error)) error {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		if done, err := holds(); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C:
		}
	}
}
