package install

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
)

// rejoinController repeats a join on one of several controllers, which keeps its role. It restarts
// the daemons even if no controller answers, because this one may be needed for the quorum, or be
// the one that refuses requests until it is upgraded.
func (m Machine) rejoinController(ctx context.Context, e Enrollment) (node api.Node, skew time.Duration, err error) {
	settings, err := config.Load(m.ClusterFile())
	if err != nil {
		return node, 0, err
	}
	switch member, err := enrollAnywhere(ctx, e, otherAPIs(settings), scaled(dialLimit)); {
	case err == nil:
		// After a restore elsewhere, no address that this machine knows may lead to the cluster.
		if err := directory.Save(settings, append([]string{member.Settings.Controller.Address}, otherAPIs(settings)...), member.Settings.Scheduler.Addresses); err != nil {
			return node, 0, err
		}
		// A controller's addresses are its own, and it adopts ratios from the store.
		own := settings.Scheduler
		member.Settings.Controller.Address = settings.Controller.Address
		member.Settings.Scheduler = api.SharedScheduler{
			Addresses:   own.Addresses,
			CPURatio:    own.CPURatio,
			MemoryRatio: own.MemoryRatio,
			DiskRatio:   own.DiskRatio,
		}
		if err := member.Save(m.ClusterFile(), ""); err != nil {
			return node, 0, err
		}
		skew = member.ClockSkew
	case !unserved(err):
		return node, 0, err
	}
	if _, err := m.certify(); err != nil {
		return node, 0, err
	}
	if err := m.start(ctx); err != nil {
		return node, 0, err
	}
	node, err = m.await(ctx, settings.Name)
	return node, skew, err
}
