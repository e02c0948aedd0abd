// Package reach lets containers connect to the ports that other members publish, although CNCIs
// block the machine's network.
//
// A member learns another's ports only by dialling it and checking its id. Gossip and askers merely
// say whom to ask. So a member can open nothing but ports of its own address. The result goes to
// the CNCI agents of the tenant edge, one for each asker. They in turn report this member's own
// ports, which they open to each other. Start reading at [Reach.Run].
package reach

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config configures a Reach. The functions are called without any of its locks.
type Config struct {
	Directory string // of the member; may be relative
	Self      peer.Ref
	// Call sends a request. It must fail unless the member at the address proves the id.
	Call func(context.Context, peer.Ref, peer.ReachRequest) (peer.ReachAnswer, error)
	// Known returns the other members in the gossip view, and whether the view is full.
	Known func() (members []peer.Ref, full bool)
	// Hosts returns the hosts of this member's containers, and those of them that publish ports.
	Hosts func() (all, publishing []peer.Ref)
	Local Local

	Scale  peer.Scale
	Logger *slog.Logger // nil logs nothing
}

// Local is the member's own host.
type Local interface {
	// Tenant returns the id of the tenant edge.
	Tenant(context.Context) (string, error)
	// Hosts reports whether an asker has containers here.
	Hosts(asker string) bool
}

// Reach keeps the exceptions of one member's CNCIs up to date.
type Reach struct {
	config Config
	wake   chan struct{}
	slots  chan struct{} // bounds the calls of the loop

	mu         sync.Mutex
	state      state
	dirty      bool // state has changed since it was saved
	tenant     string
	exceptions network.Exceptions
	agents     map[net.Conn]*network.ExceptionsReport // those of the tenant edge
	agentSeen  map[netip.Addr]time.Time               // by the addresses of state.Published
	changed    chan struct{}                          // closed and replaced when exceptions or agents change
	budgets    map[string]*rate.Limiter               // of the calls that each asker causes
	told       map[peer.Ref]*introduction
}

// state is what survives a restart.
type state struct {
	Followed  []*followed           `json:"followed"`
	Watchers  []*watcher            `json:"watchers"`
	Pinned    map[string][]peer.Ref `json:"pinned"` // by asker: the hosts of its containers
	Published []ownPort             `json:"published"`
}

// ownPort is a published port of this member.
type ownPort struct {
	edgeapi.MemberPort
	CNCI netip.Addr `json:"cnci,omitzero"` // its address on the way out; earlier releases stored none
}

const stateFile = "reach.json"

// New reads the saved state. A damaged file is ignored, because other members supply all of it.
func New(config Config) *Reach {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	saved, err := statefile.ReadJSON[state](filepath.Join(config.Directory, stateFile))
	if err != nil || slices.Contains(saved.Followed, nil) || slices.Contains(saved.Watchers, nil) {
		if saved = (state{}); !errors.Is(err, fs.ErrNotExist) {
			config.Logger.Warn("starting without the saved ports of other members", "err", err)
		}
	}
	if saved.Pinned == nil {
		saved.Pinned = map[string][]peer.Ref{}
	}
	for _, w := range saved.Watchers {
		w.asked, w.behind = time.Now(), true
	}
	return &Reach{
		config:  config,
		wake:    make(chan struct{}, 1),
		slots:   make(chan struct{}, parallelCalls),
		state:   saved,
		agents:  map[net.Conn]*network.ExceptionsReport{},
		changed: make(chan struct{}),
		budgets: map[string]*rate.Limiter{},
		told:    map[peer.Ref]*introduction{},
	}
}

// Timing, before it is stretched by the time scale.
const (
	tick = time.Second // not stretched
	// refreshEvery is the period of calls that only repair lost notices.
	refreshEvery = 5 * time.Minute
	firstRetry   = time.Second
)

const parallelCalls = 32

// Run follows other members, and serves the CNCI agents that connect to the listener, until ctx
// ends. It closes the listener.
func (r *Reach) Run(ctx context.Context, agents net.Listener) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.accept(ctx, agents, group) })
	for ctx.Err() == nil {
		for _, call := range r.plan(ctx) {
			group.Go(func() error {
				r.slots <- struct{}{}
				defer func() { <-r.slots }()
				call(ctx)
				return nil
			})
		}
		select {
		case <-ctx.Done():
		case <-r.wake:
		case <-time.After(tick):
		}
	}
	return group.Wait()
}

// plan updates whom this member follows, and returns the calls that are due.
func (r *Reach) plan(ctx context.Context) []func(context.Context) {
	known, full := r.config.Known()
	all, publishing := r.config.Hosts()
	r.findTenant(ctx)
	r.unpinGoneAskers()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.chooseFollowed(known, full)
	r.forgetPortsOfGoneAgents()
	if r.dirty {
		r.publish()
	}
	return slices.Concat(r.dueFetches(), r.dueNotices(), r.dueIntroductions(all, publishing))
}

func (r *Reach) findTenant(ctx context.Context) {
	if r.tenant != "" { // only this goroutine writes it
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.Scale.Of(5*time.Second))
	defer cancel()
	if tenant, err := r.config.Local.Tenant(ctx); err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.tenant, r.dirty = tenant, true
	}
}

func (r *Reach) poke() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// attempts paces the calls to one member.
type attempts struct {
	Failures int `json:"failures,omitempty"` // in a row

	busy bool
	next time.Time
}

// begin reports whether a call is due, and marks it as under way.
func (a *attempts) begin() bool {
	if a.busy || time.Now().Before(a.next) {
		return false
	}
	a.busy = true
	return true
}

// failed doubles the pause before the next call.
func (a *attempts) failed(scale peer.Scale) {
	a.next = time.Now().Add(scale.Of(wait.Backoff(firstRetry, refreshEvery, a.Failures)))
	a.Failures++
}

// resume ends the pause after a failure.
func (a *attempts) resume() {
	if a.Failures > 0 {
		a.next = time.Time{}
	}
}

// Serve answers a member. from has its authenticated id, and the source address of the request.
func (r *Reach) Serve(ctx context.Context, from peer.Ref, request peer.ReachRequest) (peer.ReachAnswer, error) {
	if len(request.Hosts) > 0 {
		if err := r.pin(ctx, from.ID, request); err != nil {
			return peer.ReachAnswer{}, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if request.Watch {
		r.watch(from)
	}
	for _, f := range r.state.Followed {
		if f.Ref.ID == from.ID && request.Changed {
			f.stale, f.next = true, time.Time{}
			r.poke()
		}
	}
	var answer peer.ReachAnswer
	for _, port := range r.state.Published {
		answer.Ports = append(answer.Ports, port.MemberPort)
	}
	return answer, nil
}
