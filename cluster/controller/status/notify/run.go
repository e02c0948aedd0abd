// Package notify tells channels when entries of the status appear and clear.
//
// The leader samples the report of package survey for each scope that has a channel, and compares
// it with what each channel was told. One transaction records the new knowledge together with the
// message, which a worker for that channel then delivers. A change of leader therefore loses no
// message, and repeats only one whose delivery it interrupts, with the same id. Nothing is written
// while the status stays the same. Start reading at [Loop.Run], and then at plan.
package notify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/survey"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// The status is sampled once per period. While no entry is about to be announced, a large cluster
// is sampled less often, so that surveys take at most one part in idleShare of a core.
const (
	period        = 5 * time.Second
	longestPeriod = 20 * time.Second
	idleShare     = 200
)

// Bounds of a message.
const (
	maxNotices = 100 // in each of its lists
	maxText    = 400 // bytes of a summary or a detail
)

// Loop is the leader's control loop.
type Loop struct {
	*Manager
	// Machines returns the facts that the API's status uses for a scope.
	Machines func(ctx context.Context, scope string) survey.Machines
}

// term is the loop's state during one term of a leader.
type term struct {
	Loop
	env       loop.Env
	observers map[string]*observer // by scope
	due       time.Time            // of the next sample
	cost      time.Duration        // of the last one
}

// Run is a [loop.Func].
func (l Loop) Run(ctx context.Context, env loop.Env) error {
	t := &term{Loop: l, env: env}
	// A full store must be reported too, and these writes are small and bounded.
	return loop.Supervise(store.MakingRoom(ctx), env, t.round, state.Channels)
}

func (t *term) round(ctx context.Context, workers *loop.Workers) (time.Time, error) {
	view := t.env.Store.Latest()
	var listeners []cluster.Channel
	for c := range state.Channels.All(view) {
		if c.Type == cluster.ChannelHeartbeat {
			workers.Keep(fmt.Sprint("heartbeat ", c.ID, " version ", c.Version), func(ctx context.Context) error { return t.beat(ctx, c.ID) })
			continue
		}
		if listeners = append(listeners, c); c.Outbox != nil {
			workers.Keep("channel "+c.ID, func(ctx context.Context) error { return t.deliver(ctx, c.ID) })
		}
	}
	if len(listeners) == 0 {
		t.observers = nil
		return time.Time{}, nil
	}
	if time.Now().Before(t.due) {
		return t.due, nil
	}
	t.sample(ctx, view, listeners)
	var failures error
	for _, c := range listeners {
		if c.Outbox != nil {
			continue
		}
		if told, news := plan(c, t.observers[c.Tenant]); !news.empty() || !slices.Equal(told, c.Told) {
			failures = errors.Join(failures, t.advance(ctx, c.ID))
		}
	}
	return t.due, failures
}

// sample surveys each scope once, however many channels it has.
func (t *term) sample(ctx context.Context, view store.Reader, channels []cluster.Channel) {
	now, observers, undecided := time.Now(), map[string]*observer{}, false
	spaces := survey.SpaceByTenant{Store: view}
	for _, c := range channels {
		if observers[c.Tenant] != nil {
			continue
		}
		o := t.observers[c.Tenant]
		if o == nil {
			o = newObserver(now)
		}
		machines := t.Machines(ctx, c.Tenant)
		if c.Tenant != state.Operator {
			machines.Space = spaces.Of(c.Tenant, machines.Space)
		}
		o.observe(survey.Survey{Store: view, Now: now, Vault: t.Vault, Overcommit: t.env.Overcommit}.Report(c.Tenant, machines).Entries, now)
		observers[c.Tenant], undecided = o, undecided || o.undecided()
	}
	pause, cost := period, time.Since(now)
	if !undecided { // one slow sample may only mean that the machine was busy
		pause = min(max(idleShare*min(cost, t.cost), period), longestPeriod)
	}
	t.observers, t.cost, t.due = observers, cost, time.Now().Add(pause)
}

// advance records a channel's next step.
func (t *term) advance(ctx context.Context, id string) error {
	return change(ctx, t.env.Store, id, func(r store.Reader, c *cluster.Channel) bool {
		if c.Outbox != nil {
			return false
		}
		o := t.observers[c.Tenant]
		told, news := plan(*c, o)
		if c.Told = told; !news.empty() {
			c.Outbox, c.Debt = t.compose(r, *c, o, news), o.now.Add(debtOf(*c, o.now)+messageCost).UTC()
		}
		return true
	})
}

func (t *term) compose(r store.Reader, c cluster.Channel, o *observer, news changes) *cluster.Notification {
	n := t.envelope(r, c)
	n.Errors, n.Warnings = o.errors, o.warnings
	add := func(list *[]cluster.Notice, notice cluster.Notice, tenant string) {
		if len(*list) == maxNotices {
			n.Omitted++
			return
		}
		notice.TenantName = tenantName(r, tenant)
		*list = append(*list, notice)
	}
	describe := func(list *[]cluster.Notice, tracks []*track) {
		sorting.SortStable(tracks, func(a, b *track) int { return b.Rank() - a.Rank() })
		for _, e := range tracks {
			concern := *e.Concern
			concern.Summary, concern.Detail = clip.Bytes(concern.Summary, maxText, "…"), clip.Bytes(redact.Text(concern.Detail), maxText, "…")
			add(list, cluster.Notice{Kind: e.Kind, ID: e.ID, Name: e.Name, Project: e.Project, Similar: e.Similar, Concern: &concern}, e.Tenant)
		}
	}
	describe(&n.Appeared, news.appeared)
	describe(&n.Improved, news.improved)
	for _, e := range news.resolved {
		add(&n.Resolved, cluster.Notice{Kind: e.Kind, ID: e.ID, Name: e.Name, Similar: e.Similar}, e.Tenant)
	}
	return &n
}

// envelope returns a message without content.
func (m *Manager) envelope(r store.Reader, c cluster.Channel) cluster.Notification {
	return cluster.Notification{ID: uuid.NewString(), Time: time.Now().UTC(), Cluster: m.Cluster, Channel: c.Name, TenantName: tenantName(r, c.Tenant)}
}

func tenantName(r store.Reader, id string) string {
	tenant, _ := state.Tenants.Get(r, id) // nodes have none
	return tenant.Name
}

// change writes a channel's status if edit returns true. A deleted channel is not an error.
func change(ctx context.Context, db store.Store, id string, edit func(store.Reader, *cluster.Channel) bool) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := db.Update(ctx, func(tx store.Tx) error {
		if c, err := state.Channels.Get(tx, id); err == nil && edit(tx, &c) {
			return state.Channels.Put(tx, c)
		}
		return nil
	})
	return err
}
