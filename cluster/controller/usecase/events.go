package usecase

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Events lists the events of a scope, oldest first.
func (c *Controller) Events(ctx context.Context, scope string, filter EventFilter) ([]cluster.Event, string, error) {
	return listed(ctx, c, filter.Page, func(e cluster.Event) string { return e.ID }, func(r store.Reader) (list []cluster.Event) {
		for event := range state.EventsIn(scoped(r, state.Events, scope)) {
			if filter.wants(event) {
				list = append(list, event)
			}
		}
		return list
	})
}

// LatestEvents lists the events of a scope, newest first. It reads only as far back as the page
// reaches.
func (c *Controller) LatestEvents(ctx context.Context, scope string, filter EventFilter) (page []cluster.Event, next string, err error) {
	err = c.view(ctx, func(r store.Reader) error {
		for event := range state.EventsBefore(filter.After, filter.newestFirst(r, scope)) {
			if scope != Operator && event.Tenant != scope || !filter.wants(event) {
				continue
			}
			if filter.Limit > 0 && len(page) == filter.Limit {
				next = page[len(page)-1].ID
				break
			}
			page = append(page, event)
		}
		return nil
	})
	return page, next, err
}

// newestFirst yields the rows that may have wanted events, from the most selective index.
func (f EventFilter) newestFirst(r store.Reader, scope string) iter.Seq[state.EventRow] {
	switch {
	case scope != Operator:
		return state.Events.BackwardBy(r, state.ByTenant, scope, f.After)
	case f.Node != "":
		return state.Events.BackwardBy(r, state.ByTopic, f.Node, f.After)
	case !state.AtLeast(cluster.Info, f.Severity):
		return state.Events.BackwardBy(r, state.ByTopic, string(f.Severity), f.After)
	}
	return state.Events.Backward(r, f.After)
}

func (f EventFilter) wants(e cluster.Event) bool {
	return (f.Instance == "" || f.Instance == e.Instance) && (f.Node == "" || f.Node == e.Node) &&
		(f.Service == "" || f.Service == e.Service || f.Members[e.Instance]) &&
		!e.Time.Before(f.Since) && state.AtLeast(e.Severity, f.Severity)
}

// ClearEvents deletes one tenant's events, or all if scope is Operator, and returns the count.
func (c *Controller) ClearEvents(ctx context.Context, scope string) (count int, err error) {
	for {
		n := 0
		err := c.update(ctx, func(tx store.Tx) (err error) {
			n, err = state.DropEvents(tx, scoped(tx, state.Events, scope))
			return err
		})
		count += n
		if err != nil || n == 0 {
			return count, err
		}
	}
}

// refusalPeriod is the minimum time between a tenant's QuotaRefused events, so that retries do not
// flood the list.
const refusalPeriod = 10 * time.Second

// noteRefusal records an event if refusal is a quota error. The caller gets the refusal itself, so
// a failure to record it is only logged.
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
