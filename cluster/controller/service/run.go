package service

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

const (
	retryAfter = time.Second // a plan that could not be committed
	// an obstacle that no change of its tenant has removed, such as another tenant's port
	retryObstacle = time.Minute
)

// Run is the loop. Unlike loop.Follow it reads each commit, and plans only the services that the
// commit concerns, so idle services cost nothing.
func Run(ctx context.Context, env loop.Env) error {
	ctx = store.MakingRoom(ctx) // deletions and evacuations must finish on a full disk, too
	var options store.WatchOptions
	for _, table := range []store.AnyTable{
		state.Services, state.Instances, state.Nodes, state.Subnets, state.Secrets, state.Tenants, state.Usages, state.Volumes,
	} {
		options.Tables = append(options.Tables, table.Name())
	}
	commits := env.Store.Watch(ctx, options)
	a := agenda{env: env, since: time.Now().UTC(), queued: map[string]bool{}, due: map[string]time.Time{}, blocked: map[string]string{}}
	alarm := time.NewTimer(0)
	defer alarm.Stop()
	for {
		var commit store.Commit
		open := true
		if len(a.queue) > 0 {
			select {
			case commit, open = <-commits:
			default:
				a.planNext(ctx)
			}
		} else {
			a.set(alarm)
			select {
			case commit, open = <-commits:
			case <-alarm.C:
			}
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case !open:
			return fmt.Errorf("controller: %w: the store has closed", cluster.ErrUnavailable)
		}
		a.follow(commit)
	}
}

// agenda says which services to plan. Losing it costs one look at each.
type agenda struct {
	env     loop.Env
	since   time.Time
	cutOff  bool
	queue   []string
	queued  map[string]bool
	due     map[string]time.Time
	next    time.Time         // no later than the earliest of due; zero if there is none
	blocked map[string]string // tenants, by the services that have an obstacle
}

func (a *agenda) add(service string) {
	if service != "" && !a.queued[service] {
		a.queue, a.queued[service] = append(a.queue, service), true
	}
}

func (a *agenda) addAll(services iter.Seq[cluster.Service]) {
	for s := range services {
		a.add(s.ID)
	}
}

func (a *agenda) planNext(ctx context.Context) {
	id := a.queue[0]
	a.queue = a.queue[1:]
	delete(a.queued, id)
	delete(a.due, id)
	delete(a.blocked, id)
	d, err := advance(ctx, a.env, id, situation{since: a.since, cutOff: a.cutOff})
	switch {
	case err != nil && ctx.Err() == nil:
		a.env.Logger.Warn("cannot advance a service; retrying", slog.String("service", id), slog.Any("error", err))
		a.remind(id, time.Now().Add(retryAfter))
	case d.row.Obstacle.Reason != "":
		a.blocked[id] = d.row.Tenant
		a.remind(id, time.Now().Add(retryObstacle))
	}
	if err == nil && !d.due.IsZero() {
		a.remind(id, d.due)
	}
	if err == nil {
		a.addNeighbours(d.row)
	}
}

// addNeighbours adds the services that may have waited for one that was just planned or removed:
// its dependents that wait to start, and its dependencies that wait to be deleted. Dependencies
// have no cycles, so this ends.
func (a *agenda) addNeighbours(s cluster.Service) {
	r := a.env.Store.Latest()
	for dependent := range state.ServicesAwaiting(r, s) {
		if !dependent.Deleting {
			a.add(dependent.ID)
		}
	}
	for _, d := range s.Spec.DependsOn {
		if other, _ := state.ServiceNamed(r, s.Tenant, d.Service); s.Deleting && other.Deleting {
			a.add(other.ID)
		}
	}
}

func (a *agenda) remind(service string, at time.Time) {
	if before, has := a.due[service]; !has || at.Before(before) {
		a.due[service] = at
	}
	if a.next.IsZero() || at.Before(a.next) {
		a.next = at
	}
}

func (a *agenda) set(alarm *time.Timer) {
	if alarm.Stop(); !a.next.IsZero() {
		alarm.Reset(time.Until(a.next))
	}
}

// follow adds the services that a commit concerns, and those whose time has come.
func (a *agenda) follow(commit store.Commit) {
	if now := time.Now(); !a.next.IsZero() && !now.Before(a.next) {
		a.next = time.Time{}
		for id, at := range a.due {
			if now.Before(at) {
				a.remind(id, at)
				continue
			}
			delete(a.due, id)
			a.add(id)
		}
	}
	r := a.env.Store.Latest()
	if commit.Resync {
		a.cutOff = state.MostNodesMissing(r)
		a.addAll(state.Services.All(r))
	}
	for row := range state.Services.Changes(commit) {
		a.add(row.Key)
	}
	for row := range state.Instances.Changes(commit) {
		a.add(row.Old.Service)
		a.add(row.New.Service)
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
	a.followNodes(r, commit)
	a.unblock(commit)
}

func (a *agenda) followNodes(r store.Reader, commit store.Commit) {
	addNode := func(id string) {
		for i := range state.Instances.By(r, state.ByNode, id) {
			a.add(i.Service)
		}
	}
	changed := false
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
	missing, impaired, evacuated, leaving, discardData bool
	capacity                                           cluster.Resources
}

func aspectOf(n cluster.Node) aspect {
	return aspect{n.State == cluster.NodeMissing, n.Impaired, n.Evacuated, state.Leaving(n), n.DiscardData, n.Capacity}
}

// unblock adds the blocked services of the tenants whose quota, usage or volumes have changed.
func (a *agenda) unblock(commit store.Commit) {
	if len(a.blocked) == 0 {
		return
	}
	tenants := map[string]bool{}
	for row := range state.Tenants.Changes(commit) {
		tenants[row.Key] = true
	}
	for row := range state.Usages.Changes(commit) {
		tenants[row.Key] = true
	}
	for row := range state.Volumes.Changes(commit) {
		tenants[row.Old.Tenant] = true
	}
	for id, tenant := range a.blocked {
		if tenants[tenant] {
			a.add(id)
		}
	}
}
