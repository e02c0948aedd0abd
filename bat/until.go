package bat

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Until calls look after each change in the cluster until it returns true. At the deadline it ends
// the test, with what and the last observation as the reason.
func (t *T) Until(ctx context.Context, limit time.Duration, what string, look func(ctx context.Context) (content bool, saw string)) {
	ctx, cancel := context.WithTimeout(ctx, t.Cluster.Scale(limit))
	defer cancel()
	saw := "nothing"
	for _, err := range t.Cluster.Operator.Watch(ctx, api.ChangeInstance, api.ChangeNode, api.ChangeCNCI) {
		t.Need(err, "watch for: %s", what)
		content, now := look(ctx)
		if content {
			return
		}
		if ctx.Err() == nil {
			saw = now
		}
	}
	t.timedOut(what, limit, saw)
}

// Poll is Until for conditions that the watch does not report. It checks ten times a second,
// divided by the time scale, so that the checks leave a slow machine time for the work.
func (t *T) Poll(ctx context.Context, limit time.Duration, what string, look func(ctx context.Context) (content bool, saw string)) {
	ctx, cancel := context.WithTimeout(ctx, t.Cluster.Scale(limit))
	defer cancel()
	for saw := "nothing"; ; {
		content, now := look(ctx)
		if content {
			return
		}
		if ctx.Err() == nil {
			saw = now
		}
		if wait.Sleep(ctx, t.Cluster.Scale(100*time.Millisecond)) != nil {
			t.timedOut(what, limit, saw)
		}
	}
}

func (t *T) timedOut(what string, limit time.Duration, saw string) {
	t.fail(cluster.ErrTimeout, fmt.Sprintf("%s: not within %s; last seen: %s", what, t.Cluster.Scale(limit), saw))
	runtime.Goexit()
}

// Event waits until the tenant's events have one with the reason and returns it.
func (n *Tenant) Event(ctx context.Context, reason string) api.Event {
	var found api.Event
	n.t.Until(ctx, SettleTime, "an event "+reason, func(ctx context.Context) (bool, string) {
		events, err := n.API.Events(ctx, client.EventFilter{})
		if err != nil {
			return false, err.Error()
		}
		saw := ""
		for _, event := range events {
			saw += event.Reason + " "
			if event.Reason == reason {
				found = event
				return true, ""
			}
		}
		return false, saw
	})
	return found
}

// Reasons counts the tenant's events by reason.
func (n *Tenant) Reasons(ctx context.Context, filter client.EventFilter) map[string]int {
	events, err := n.API.Events(ctx, filter)
	n.t.Need(err, "list events")
	count := map[string]int{}
	for _, event := range events {
		count[event.Reason]++
	}
	return count
}

// OrphanedCNCIsGone waits until the CNCIs of deleted tenants are gone.
func (t *T) OrphanedCNCIsGone(ctx context.Context) {
	t.Until(ctx, SettleTime, "the CNCIs of removed tenants are gone", func(ctx context.Context) (bool, string) {
		tenants, err := t.Cluster.Operator.Tenants(ctx)
		if err != nil {
			return false, err.Error()
		}
		cncis, err := t.Cluster.Operator.CNCIs(ctx)
		if err != nil {
			return false, err.Error()
		}
		for _, cnci := range cncis {
			if !slices.ContainsFunc(tenants, func(t api.Tenant) bool { return t.ID == cnci.Tenant }) {
				return false, "CNCI " + cnci.ID + " is " + string(cnci.State)
			}
		}
		return true, ""
	})
}
