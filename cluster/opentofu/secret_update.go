package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/advice"
)

// rotateSecret stores a value, and waits for the services that use it.
func rotateSecret(x *call, old, want secret) error {
	users, err := x.restartedBy(old.Name)
	if err != nil {
		return err
	}
	rotated := false
	if want.Name = x.ref; x.sendsValue(old, want) {
		stored, err := x.StoreSecret(x.ctx, want.request(), true)
		if err != nil {
			return err
		}
		rotated = stored.Version != old.Version
	}
	if !rotated && !x.unfinished {
		return nil
	}
	if err := x.awaitUsers(users, rotated, !want.NoWait); err != nil {
		return aftermath{fmt.Errorf("its new value is stored, but not all its services are ready: %s\n\n"+
			"No rollback brings the old value back. If the new one is wrong, correct value_wo, and raise value_wo_version if you set it. "+
			"If it is right, repair the service, or set `no_wait = true` to go on with the other changes of this plan. Then apply again", advice.Omit(err))}
	}
	return nil
}

// restartedBy returns the services whose current workload has the secret.
func (x *call) restartedBy(name string) (users []api.Service, err error) {
	uses, err := x.SecretUses(x.ctx, x.ref)
	if err != nil {
		return nil, err
	}
	all, err := x.Services(x.ctx)
	for _, s := range all {
		if s.State == api.ServiceDeleting || uses.Total == len(uses.Items) && !slices.Contains(uses.Items, api.SecretUse{Kind: "service", Name: s.Name}) {
			continue
		}
		revisions, err := x.ServiceRevisions(x.ctx, s.ID)
		if err != nil && !missing(err, "service") {
			return nil, err
		}
		for _, r := range revisions {
			if r.State == api.RevisionCurrent && slices.Contains(r.Workload.Secrets, name) {
				users = append(users, s)
			}
		}
	}
	return users, err
}

// awaitUsers waits for the services that were ready. The others may need a change that OpenTofu
// only makes after this one. A retry waits for all, because the failed update may have broken them.
func (x *call) awaitUsers(users []api.Service, rotated, untilReady bool) error {
	ctx, cancel := context.WithTimeout(x.ctx, 5*time.Second)
	defer cancel()
	brief := *x
	brief.ctx = ctx
	var goals []client.ServiceGoal
	for _, before := range users {
		// The controller creates a revision shortly after a rotation, and a following update must
		// not race with that. A service that is rolling back gets no new revision.
		goal, wasReady := client.ServiceGoal{Name: before.Name, Revision: before.Revision}, settled(before.State)
		revised := func() (bool, error) {
			now, err := x.Service(x.ctx, before.ID)
			goal.Revision = cmp.Or(now.Revision, goal.Revision)
			return !rotated || goal.Revision != before.Revision, err
		}
		if what := "service " + before.Name + " restarts"; !untilReady || !wasReady {
			_ = brief.poll(what, revised)
		} else if err := x.poll(what, revised); err != nil && !missing(err, "service") {
			return err
		}
		if untilReady && (wasReady || x.unfinished) {
			goals = append(goals, goal)
		} else if !wasReady {
			x.warn("does not wait for service "+before.Name, "That service was already %s. To see its state:\n\n  %s --tenant %s explain service %s",
				before.State, x.provider.ciao, before.Tenant, before.Name)
		}
	}
	for _, goal := range goals {
		if err := x.awaitFinalState(goal); err != nil {
			return err
		}
	}
	return nil
}

// awaitFinalState waits for a service that the same run may update or delete meanwhile.
func (x *call) awaitFinalState(goal client.ServiceGoal) error {
	for {
		_, err := x.WaitServices(x.ctx, []client.ServiceGoal{goal}, nil)
		if err == nil {
			return nil
		}
		now, unread := x.Service(x.ctx, goal.Name)
		if missing(unread, "service") || now.State == api.ServiceDeleting {
			return nil
		} else if unread != nil || now.Revision == goal.Revision {
			return err
		}
		goal.Revision = now.Revision
	}
}
