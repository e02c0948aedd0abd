// Package leader starts the control loops that the leading controller runs beside its
// reconciler. The daemon, the simulation and the tests' clusters all start them with [Run].
package leader

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/job"
	"github.com/ciaocloud/ciao/cluster/controller/apps/resize"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/data/deletion"
	"github.com/ciaocloud/ciao/cluster/controller/data/restore"
	"github.com/ciaocloud/ciao/cluster/controller/data/snapshot"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/net/proxysync"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/drain"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/evacuation"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/failover"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move/collect"
	"github.com/ciaocloud/ciao/cluster/controller/store/storeguard"
)

// loops are the control loops that need nothing but a loop.Env.
var loops = []loop.Func{
	backup.Run,
	collect.Run,
	job.Run,
	proxysync.Run,
	failover.Run,
	deletion.Run,
	move.Run,
	evacuation.Run,
	drain.Run,
	restore.Run,
	resize.Run,
	service.Run,
	snapshot.Run,
	snapshot.Collect,
}

// housekeeping are the loops that also run while a restored cluster waits for `ciao store settle`.
var housekeeping = []loop.Func{storeguard.Run, user.Run}

// Run runs the standard control loops and those in more, until ctx ends or a loop returns. Without
// a resolver, claims of domains stay unverified.
func Run(ctx context.Context, env loop.Env, resolver route.Resolver, more ...loop.Func) error {
	env.Overcommit = cmp.Or(env.Overcommit, cluster.DefaultOvercommit())
	settled := slices.Concat(loops, more)
	if resolver != nil {
		settled = append(settled, route.Verifier{Resolver: resolver}.Run)
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, run := range settled {
		group.Go(func() error { return cmp.Or(loop.OnceSettled(ctx, env, run), context.Canceled) })
	}
	for _, run := range housekeeping {
		group.Go(func() error { return cmp.Or(run(ctx, env), context.Canceled) })
	}
	if err := group.Wait(); err != context.Canceled {
		return err
	}
	return nil
}
