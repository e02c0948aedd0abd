package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/grant"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	logWait     = 5 * time.Second // for the log of a failed instance
	logLines    = 50
	maxLogBytes = 8 << 10

	pullsPerTenant = 8 // at a time, well within the tenant's streams
	pullAgainAfter = 2 * time.Second
)

// errand is a request to a node that a plan has recorded in the row of an instance. Its result goes
// to the store, so the next leader repeats an errand that was interrupted.
type errand struct {
	instance string
	pull     cluster.ImagePull // zero: save its log
}

func (p *planner) openErrands() (open []errand) {
	for _, m := range p.members {
		switch pull := m.Member.Pull; {
		case p.s.now.Before(m.Member.LogUntil):
			open = append(open, errand{instance: m.ID})
		case pull.Open() && pull.Revision == p.service.Current.Number && !m.leaving() && !p.halted():
			pull.Error, pull.Since = "", pull.Since.UTC().Round(0) // so that equal requests are equal keys
			open = append(open, errand{m.ID, pull})
		}
	}
	return open
}

// errands runs errands beside the loop, which must not wait for a node. Only the loop uses tenants.
type errands struct {
	env     loop.Env
	group   sync.WaitGroup
	tenants map[string]*tenantErrands
}

type tenantErrands struct {
	pulls    chan struct{}                 // one element for each that runs
	services map[string]map[errand]started // by id
}

type started struct {
	ctx    context.Context // ends with the errand
	cancel context.CancelFunc
}

// follow starts the open errands of a service that are not running yet, and cancels those that are
// no longer open.
func (e *errands) follow(ctx context.Context, s cluster.Service, open []errand) {
	tenant, id := s.Tenant, s.ID
	t := e.tenants[tenant]
	if e.env.Nodes == nil || t == nil && len(open) == 0 {
		return
	}
	if t == nil {
		t = &tenantErrands{pulls: make(chan struct{}, pullsPerTenant), services: map[string]map[errand]started{}}
		e.tenants[tenant] = t
	}
	before, running := t.services[id], map[errand]started{}
	for _, one := range open {
		if r, known := before[one]; known && r.ctx.Err() == nil {
			running[one] = r
			delete(before, one)
		} else {
			running[one] = e.start(ctx, s, one, t.pulls)
		}
	}
	for _, r := range before {
		r.cancel()
	}
	if t.services[id] = running; len(running) == 0 {
		delete(t.services, id)
	}
	if len(t.services) == 0 {
		delete(e.tenants, tenant)
	}
}

func (e *errands) start(ctx context.Context, s cluster.Service, one errand, pulls chan struct{}) started {
	ctx, cancel := context.WithCancel(ctx)
	e.group.Go(func() {
		defer cancel()
		if one.pull.Open() {
			e.pull(ctx, time.Duration(s.Policy().Deadline), one, pulls)
		} else if err := e.saveLog(ctx, s, one); err != nil && ctx.Err() == nil {
			e.env.Logger.Warn("cannot save the log of a failed instance", slog.String("service", s.ID), slog.Any("error", err))
		}
	})
	return started{ctx, cancel}
}

// saveLog copies the end of a failed instance's log to its service, and releases the instance.
func (e *errands) saveLog(ctx context.Context, s cluster.Service, one errand) error {
	reading, cancel := context.WithTimeout(ctx, logWait-time.Second)
	defer cancel()
	log := clip.Tail{Limit: maxLogBytes}
	_ = e.env.Nodes.Log(reading, one.instance, logLines, &log) // an instance that never started has none
	_, err := e.env.Store.Update(ctx, func(tx store.Tx) error {
		row, missing := state.Services.Get(tx, s.ID)
		i, gone := state.Instances.Get(tx, one.instance)
		if missing != nil || gone != nil {
			return nil
		}
		if row.LastFailure.Time.Equal(s.LastFailure.Time) && log.String() != "" {
			row.LastFailure.Log = strings.ToValidUTF8(log.String(), "")
		}
		i.Member.LogUntil = time.Time{}
		return errors.Join(state.Services.Put(tx, row), state.Instances.Put(tx, i))
	})
	return err
}

// pull asks an instance's node for an image until it has it, the error is final, or the deadline
// has passed. Then it tries to record the result until ctx ends.
func (e *errands) pull(ctx context.Context, deadline time.Duration, one errand, slots chan struct{}) {
	pulling, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	for result := one.pull; ctx.Err() == nil; _ = wait.Sleep(ctx, pullAgainAfter) {
		if !result.Ended {
			switch err := e.pullOnce(pulling, one, slots); {
			case err == nil:
				result.Ended, result.Error = true, ""
			case pulling.Err() != nil:
				result.Ended, result.Error = true, state.Clip(fmt.Sprintf("the pull has not finished within %s%s", deadline, prefixed("; ", result.Error)))
			default:
				result.Ended, result.Error = !mayPass(err, result.Policy), state.Clip(err.Error())
			}
		}
		if ctx.Err() == nil && e.recordPull(ctx, one.instance, result) == nil && result.Ended {
			return
		}
	}
}

// mayPass reports whether a failed pull should be retried. A pull that a user requested ends at its
// first failure, because the instances can run without it.
func mayPass(err error, policy cluster.PullPolicy) bool {
	return errors.Is(err, cluster.ErrOverQuota) ||
		policy != cluster.PullAlways && (errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout))
}

func (e *errands) pullOnce(ctx context.Context, one errand, slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		if one.pull.Image == "" {
			return e.probeGrants(ctx, one.instance)
		}
		return e.env.Nodes.Pull(ctx, one.instance, one.pull)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// probeGrants checks the grants of an instance's successor on the nodes that it could get.
func (e *errands) probeGrants(ctx context.Context, instance string) error {
	r := e.env.Store.Latest()
	i, _ := state.Instances.Get(r, instance)
	s, _ := state.Services.Get(r, i.Service)
	if e.env.Tasks == nil {
		return nil
	}
	names := s.Current.Spec.Grants()
	stays := state.LackingGrant(r, s.Tenant, names, i.Node) == "" && state.IsPinned(r, i)
	return grant.Probe(ctx, e.env.Tasks, r, s.Tenant, names, func(id string) bool { return !stays || id == i.Node })
}

// recordPull stores the state of a pull, unless the service has asked for another since.
func (e *errands) recordPull(ctx context.Context, instance string, result cluster.ImagePull) error {
	_, err := e.env.Store.Update(ctx, func(tx store.Tx) error {
		i, _ := state.Instances.Get(tx, instance)
		asked := i.Member.Pull
		if !asked.Open() || asked.Revision != result.Revision || !asked.Since.Equal(result.Since) || !result.Ended && asked.Error == result.Error {
			return nil
		}
		i.Member.Pull = result
		return state.Instances.Put(tx, i)
	})
	return err
}
