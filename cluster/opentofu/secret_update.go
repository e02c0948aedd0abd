package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// rotateSecret stores a value, and waits for the services that were ready. The others may need a
// change that OpenTofu only makes after this one.
func rotateSecret(x *call, old, want secret) error {
	users, err := x.restartedBy(old.Name)
	if err != nil {
		return err
	}
	want.Name = x.ref
	stored, err := x.StoreSecret(x.ctx, want.request(), true)
	if err != nil || stored.Version == old.Version {
		return err
	}
	x.warnUnready(users)
	if err := x.awaitRestarts(users, !want.NoWait); err != nil {
		return aftermath{fmt.Errorf("its new value is stored, but not all its services are ready: %s\n\n"+
			"No rollback brings the old value back. If the new one is wrong, correct value_wo, and raise value_wo_version if you set it. "+
			"Then apply again, which also makes the remaining changes of this plan", withoutRollback(err))}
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

func (x *call) warnUnready(users []api.Service) {
	for _, s := range users {
		if !settled(s.State) {
			x.warn("does not wait for service "+s.Name, "That service was already %s. To see its state:\n\n  %s --tenant %s explain service %s", s.State, x.provider.ciao, s.Tenant, s.Name)
		}
	}
}

// awaitRestarts waits for the revisions that the controller creates shortly after a rotation, so
// that a following update does not race with them. A service that is not ready may get none for
// now.
func (x *call) awaitRestarts(users []api.Service, untilReady bool) error {
	ctx, cancel := context.WithTimeout(x.ctx, 5*time.Second)
	defer cancel()
	brief := *x
	brief.ctx = ctx
	var goals []client.ServiceGoal
	for _, before := range users {
		var now api.Service
		revised := func() (_ bool, err error) {
			now, err = x.Service(x.ctx, before.ID)
			return now.Revision != before.Revision, err
		}
		what := "service " + before.Name + " restarts"
		if !untilReady || !settled(before.State) {
			_ = brief.poll(what, revised)
		} else if err := x.poll(what, revised); err == nil {
			goals = append(goals, client.ServiceGoal{Name: now.Name, Revision: now.Revision})
		} else if !missing(err, "service") {
			return err
		}
	}
	// The same run may update or delete a service meanwhile, so only its final state counts.
	for _, goal := range goals {
		for {
			_, err := x.WaitServices(x.ctx, []client.ServiceGoal{goal}, nil)
			if err == nil {
				break
			}
			now, unread := x.Service(x.ctx, goal.Name)
			if missing(unread, "service") || now.State == api.ServiceDeleting {
				break
			} else if unread != nil || now.Revision == goal.Revision {
				return err
			}
			goal.Revision = now.Revision
		}
	}
	return nil
}
