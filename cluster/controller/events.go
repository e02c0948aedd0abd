package controller

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/store"
)

// Events lists the events of a scope, oldest first.
func (c *Controller) Events(ctx context.Context, scope string, filter EventFilter) ([]cluster.Event, string, error) {
	return listed(ctx, c, filter.Page, func(e cluster.Event) string { return e.ID }, func(r store.Reader) (list []cluster.Event) {
		for event := range scoped(r, state.Events, scope) {
			if filter.wants(event) {
				list = append(list, event)
			}
		}
		return list
	})
}

func (f EventFilter) wants(e cluster.Event) bool {
	return (f.Instance == "" || f.Instance == e.Instance) && (f.Node == "" || f.Node == e.Node) && !e.Time.Before(f.Since)
}

// ClearEvents removes all events, and says how many they were.
func (c *Controller) ClearEvents(ctx context.Context) (count int, err error) {
	for {
		n := 0
		err := c.update(ctx, func(tx store.Tx) (err error) {
			n, err = state.DropEvents(tx, 0)
			return err
		})
		count += n
		if err != nil || n == 0 {
			return count, err
		}
	}
}

// refusalPeriod is the time between events about refusals of one tenant, so that a tenant that
// insists does not fill the list.
const refusalPeriod = 10 * time.Second

// noteRefusal records that a quota refused a request, if that is what an error says. The caller
// gets the refusal itself, so a failure here is only logged.
func (c *Controller) noteRefusal(ctx context.Context, tenant string, refusal error) {
	if !errors.Is(refusal, cluster.ErrOverQuota) {
		return
	}
	c.mu.Lock()
	now := time.Now()
	silent := now.Sub(c.refused[tenant]) < refusalPeriod
	if !silent {
		c.refused[tenant] = now
	}
	c.mu.Unlock()
	if silent {
		return
	}
	event := cluster.Event{Severity: cluster.Warning, Tenant: tenant, Reason: "QuotaRefused", Message: "A request was refused: " + refusal.Error()}
	if err := c.update(ctx, func(tx store.Tx) error { return state.PutEvent(tx, event) }); err != nil {
		c.logger.Warn("cannot record an event", slog.String("reason", event.Reason), slog.Any("error", err))
	}
}
