package daemon

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
	"github.com/ciaocloud/ciao/cluster/scheduler"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
	"github.com/ciaocloud/ciao/cluster/scheduler/standby"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func runScheduler(ctx context.Context, e Environment) error {
	logger := e.logger()
	pki := e.Config.PKI
	if _, err := e.identity(pki.CertificateFile(config.SchedulerCertificate), pki.KeyFile(config.SchedulerCertificate), ssntp.RoleScheduler); err != nil {
		return err
	}
	roots, err := certs.LoadPool(pki.CAFile())
	if err != nil {
		return err
	}
	revoked, err := e.revocations(logger)
	if err != nil {
		return err
	}
	settings := scheduler.Config{
		Server: ssntp.ServerConfig{
			Certificate: certs.Source(pki.CertificateFile(config.SchedulerCertificate), pki.KeyFile(config.SchedulerCertificate), logger),
			Roots:       roots, Admit: revoked.Admit, Limits: e.limits(), Logger: logger,
		},
		Overcommit:  e.overcommit(),
		Policy:      placement.Named(cluster.PlacementPolicy(e.Config.Scheduler.Placement)),
		Statistics:  time.Duration(e.Config.Launcher.Statistics),
		TimeScale:   e.Config.TimeScale,
		Logger:      logger,
		Revocations: revoked,
	}
	var present atomic.Pointer[scheduler.Scheduler] // nil on standby
	schedule := func(ctx context.Context) error {
		service, err := scheduler.New(settings)
		if err != nil {
			return err
		}
		listener, err := listen(ctx, e.Config.Scheduler.Listen, "scheduler.listen")
		if err != nil {
			return err
		}
		defer listener.Close()
		present.Store(service)
		defer present.Store(nil)
		return together(ctx,
			func(ctx context.Context) error { return service.Run(ctx, listener) },
			serveTap(e.Config.Scheduler, service.SetTap, logger))
	}
	if e.Config.Scheduler.Standby {
		schedule = e.onStandby(schedule, logger)
	}
	return together(ctx, schedule, serveMetrics("scheduler.metrics", e.Config.Scheduler.Metrics, logger, func(r metrics.Report) {
		if service := present.Load(); service != nil {
			service.Metrics(r)
		}
	}))
}

// onStandby runs a scheduler only while this machine's controller leads.
func (e Environment) onStandby(schedule part, logger *slog.Logger) part {
	return func(ctx context.Context) error {
		listener, err := listenPrivately(e.Config.Scheduler.StandbySocket())
		if err != nil {
			return err
		}
		logger.Info("scheduler is on standby")
		return standby.Serve(ctx, listener, e.Config.TimeScale, func(ctx context.Context) error {
			defer logger.Info("scheduler is on standby")
			return schedule(ctx)
		})
	}
}

// overcommit is the same for the scheduler, which chooses, and the launchers, which admit.
func (e Environment) overcommit() cluster.Overcommit {
	return cluster.Overcommit{CPU: e.Config.Scheduler.CPURatio, Memory: e.Config.Scheduler.MemoryRatio, Disk: e.Config.Scheduler.DiskRatio}
}
