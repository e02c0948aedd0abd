package service

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	retryAfter = time.Second // a plan that could not be committed
	// an obstacle that no change of its tenant has removed, such as another tenant's port
	retryObstacle = time.Minute
)

// Run is the loop. It plans only the services that a commit concerns, so idle services cost
// nothing.
func Run(ctx context.Context, env loop.Env) error {
	ctx = store.MakingRoom(ctx) // deletions and evacuations must finish on a full disk, too
	a := &agenda{env: env, since: time.Now().UTC(), errands: errands{env: env, tenants: map[string]*tenantErrands{}}}
	defer a.errands.group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return a.Run(ctx, env, a.follow, a.planNext,
		state.Services, state.Instances, state.Nodes, state.Subnets, state.Secrets, state.Tenants, state.Usages, state.Volumes, state.Moves, state.Grants)
}

// agenda says which services to plan. Losing it costs one look at each.
type agenda struct {
	loop.Agenda
	env     loop.Env
	since   time.Time
	cutOff  bool
	errands errands
}

func (a *agenda) addAll(services iter.Seq[cluster.Service]) {
	for s := range services {
		a.Add(s.Tenant, s.ID)
	}
}

func (a *agenda) planNext(ctx context.Context, tenant, id string) {
	d, err := advance(ctx, a.env, id, situation{since: a.since, cutOff: a.cutOff, watch: a.env.UpdateWatch})
	switch {
	case err != nil && ctx.Err() == nil:
		a.env.Logger.Warn("cannot advance a service; retrying", slog.String("service", id), slog.Any("error", err))
		a.Remind(tenant, id, time.Now().Add(retryAfter))
	case d.row.Obstacle.Reason != "":
		a.Block(tenant, id)
		a.Remind(tenant, id, time.Now().Add(retryObstacle))
	}
	if err == nil {
		a.Remind(tenant, id, d.due)
		a.addNeighbours(d.row)
		a.errands.follow(ctx, d.row, d.errands)
	}
}

// addNeighbours adds the services that may have waited for one that was just planned or removed:
// its dependents that wait to start, and its dependencies that wait to be deleted. Dependencies
// have no cycles, so this ends.
func (a *agenda) addNeighbours(s cluster.Service) {
	r := a.env.Store.Latest()
	for dependent := range state.ServicesAwaiting(r, s) {
		if !dependent.Deleting {
			a.Add(s.Tenant, dependent.ID)
		}
	}
	for _, d := range s.Spec.DependsOn {
		if other, _ := state.ServiceNamed(r, s.Tenant, d.Service); s.Deleting && other.Deleting {
			a.Add(s.Tenant, other.ID)
		}
	}
}

// follow adds the services that a commit concerns.
func (a *agenda) follow(commit store.Commit) {
	r := a.env.Store.Latest()
	if commit.Resync {
		a.cutOff = state.MostNodesMissing(r)
		a.addAll(state.Services.All(r))
	}
	for row := range state.Services.Changes(commit) {
		a.Add(cmp.Or(row.New.Tenant, row.Old.Tenant), row.Key)
	}
	for row := range state.Instances.Changes(commit) {
		a.Add(row.Old.Tenant, row.Old.Service)
		a.Add(row.New.Tenant, row.New.Service)
		if row.New.IsCNCI() {
			a.addAll(state.ServicesUsing(r, row.New.Subnet))
		}
	}
	for row := range state.Subnets.Changes(commit) {
		if !row.Created && (row.Old.CNCI != row.New.CNCI || row.Old.StandIn != row.New.StandIn) {
			a.addAll(state.ServicesUsing(r, row.Key))
		}
	}
	for row := range state.Secrets.Changes(commit) {
		a.addAll(state.ServicesWithSecret(r, row.New))
	}
	for row := range state.Moves.Changes(commit) {
		if row.Created || !row.Deleted && !row.New.Phase.Ended() {
			continue
		}
		for _, id := range row.Old.Instances { // they count as available again
			i, _ := state.PeekInstance(r, id)
			a.Add(i.Tenant, i.Service)
		}
	}
	a.followNodes(r, commit)
}

func (a *agenda) followNodes(r store.Reader, commit store.Commit) {
	addNode := func(id string) {
		for i := range state.Instances.By(r, state.ByNode, id) {
			a.Add(i.Tenant, i.Service)
		}
	}
	changed := false
	for row := range state.Grants.Changes(commit) {
		changed = true
		a.addAll(state.Services.By(r, state.ByTenant, row.New.Tenant))
	}
	for row := range state.Nodes.Changes(commit) {
		if state.Services.Len(r) > 0 && aspectOf(row.Old) != aspectOf(row.New) {
			addNode(row.Key)
		}
		changed = changed || aspectOf(row.Old) != aspectOf(row.New) || row.Created || row.Deleted
	}
	if !changed {
		return
	}
	for node := range state.EvacuatedNodes(r) { // there may be another node for them now
		addNode(node.ID)
	}
	if cutOff := state.MostNodesMissing(r); cutOff != a.cutOff {
		a.cutOff = cutOff
		a.addAll(state.Services.All(r))
	}
}

// aspect is what plans read of a node.
type aspect struct {
	failover                                                     time.Time // of its worst fault
	faults                                                       int
	missing, impaired, evacuated, leaving, discardData, withData bool
	notLive                                                      int
	capacity                                                     cluster.Resources
}

func aspectOf(n cluster.Node) aspect {
	return aspect{cmp.Or(n.Faults...).Failover, len(n.Faults), n.State == cluster.NodeMissing, n.Impaired, n.Evacuated, state.Leaving(n), n.DiscardData, n.WithData, len(n.NotLive), n.Capacity}
}
