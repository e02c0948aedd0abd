package daemon

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/blob"
	"github.com/ciaocloud/ciao/cluster/controller/blob/mirror"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members/settings"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// reportTimeout is how long a controller looks for its quorum before it reports that it has none.
const reportTimeout = time.Second

// replica is the work that every controller of a replicated store does, whether or not it leads.
type replica struct {
	daemon   controllerDaemon
	db       *store.DB
	settings *settings.Keeper
	images   *mirror.Mirror
	members  *members.Manager
}

// newReplica returns nil unless the store is replicated.
func (d controllerDaemon) newReplica(db *store.DB, keys loop.Keys, blobs *blob.Store) *replica {
	if d.member == nil {
		return nil
	}
	return &replica{
		daemon:   d,
		db:       db,
		settings: &settings.Keeper{Store: db, Row: members.SettingsRow{Keys: keys}, Config: d.Config, Logger: d.logger},
		images:   &mirror.Mirror{Store: db, Blobs: blobs, Own: d.Config.Controller.Address, HTTP: d.peers, Logger: d.logger, TimeScale: d.Config.TimeScale},
	}
}

func (r *replica) parts() []part {
	if r == nil {
		return nil
	}
	return []part{r.images.Run, r.announce, r.shareSettings, r.handOver}
}

// announce stores this controller's addresses.
func (r *replica) announce(ctx context.Context) error {
	for {
		err := r.members.Announce(ctx)
		if err == nil || ctx.Err() != nil {
			return doNothing(ctx)
		}
		r.daemon.logger.Warn("cannot store this controller's addresses; retrying", "error", err)
		wait.Sleep(ctx, retryPause)
	}
}

// shareSettings stores the settings that were edited on this machine.
func (r *replica) shareSettings(ctx context.Context) error {
	_ = r.settings.Publish(ctx) // Run repeats it, and logs a failure
	return r.settings.Run(ctx)
}

// handOver gives up the leadership of the store when this controller is demoted, so that its
// removal causes no election.
func (r *replica) handOver(ctx context.Context) error {
	return loop.Follow(ctx, loop.Env{Store: r.db, Logger: r.daemon.logger}, func(ctx context.Context) (time.Time, error) {
		if own, _ := state.Controllers.Get(r.db.Latest(), r.members.Self); !own.Demote {
			return time.Time{}, nil
		}
		return time.Time{}, r.daemon.member.HandOver(ctx)
	}, state.Controllers)
}

// report describes a controller that has opened the store.
func (r *replica) report(ctx context.Context) cluster.ControllerReport {
	limited, cancel := context.WithTimeout(ctx, r.daemon.scaled(reportTimeout))
	defer cancel()
	report := r.daemon.report(ctx)
	// Where most disks are slow, a read may take longer than the leader waits for this report.
	if err := r.db.Sync(limited); err != nil && r.daemon.member.Slack() == 0 {
		report.Cause, report.Reason = cluster.CauseNoQuorum, "the controller does not reach a quorum of the controllers"
	}
	report.MissingImages, report.Differing = r.images.Missing(), r.settings.Differing(r.db.Latest())
	return report
}

// report returns the part of the report that needs no open store.
func (d controllerDaemon) report(ctx context.Context) cluster.ControllerReport {
	report := cluster.ControllerReport{Node: d.ownNode(), Version: d.Version, Identities: d.ownIdentities(), NoScheduler: !d.schedulerAnswers()}
	report.DiskProblem = d.diskProblem
	if d.member != nil {
		report.Member, report.Unreached = d.member.ID(), d.member.Unreached(ctx)
		disk := d.member.Disk()
		report.SlowDisk, report.DiskProblem = disk.Slow, disk.Problem
	}
	if _, err := config.Load(d.File); err != nil {
		report.FileProblem = err.Error()
	}
	return report
}
