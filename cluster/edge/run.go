package edge

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	// hostPatience is how long a run repeats a request that its host does not answer.
	hostPatience = 30 * time.Second
	repeatPause  = time.Second
	startTimeout = time.Hour // includes pulling the image
	maxAwaited   = 16        // placements of one run at a time
	// disposableFor is how long the data of a new container is taken to be that of its image. After
	// that, clients may have written to it, and a failed run keeps it.
	disposableFor = time.Minute
)

// run is a request for containers that is in progress.
type run struct {
	*member
	containers []edgeapi.Container
	distinct   bool // no two groups may share a host
	progress   func(edgeapi.Progress)
	created    time.Time
	cancel     context.CancelCauseFunc
	done       chan struct{}
	active     sync.Map // by name, the time.Time at which a container was first seen active
}

// placed is a group that a host has accepted.
type placed struct {
	group group
	id    string
	host  peer.Ref
}

// runContainers starts all containers of a request, or none.
func (m *member) runContainers(ctx context.Context, request edgeapi.Run, progress func(edgeapi.Progress)) ([]edgeapi.Status, error) {
	if err := request.Validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &run{
		member:     m,
		containers: expand(request),
		distinct:   request.Count > 1,
		progress:   progress,
		created:    time.Now().UTC(),
		cancel:     cancel,
		done:       make(chan struct{}),
	}
	if err := r.reserveNames(); err != nil {
		return nil, err
	}
	defer r.releaseNames()
	statuses, err := r.start(ctx)
	if err == nil {
		r.connectContainers(ctx)
	}
	if err = cmp.Or(context.Cause(ctx), err); err == nil {
		err = m.ledger.commit(func(rs *records) { rs.edit(r.owns, func(rec *record) { rec.Tentative = false }) })
	}
	if err != nil {
		return nil, r.undo(err)
	}
	return statuses, nil
}

// reserveNames makes the run's names its own, or fails without a change.
func (r *run) reserveNames() error {
	r.naming.Lock()
	defer r.naming.Unlock()
	rs := r.ledger.read()
	if rs.Leaving {
		return errLeaving
	}
	for _, c := range r.containers {
		existing, found := rs.find(c.Name)
		switch {
		case r.runs[c.Name] != nil:
			return edgeapi.Errorf(cluster.ErrExists, "another command is starting a container named %s; choose another name", c.Name)
		case found && existing.Stopping:
			return edgeapi.Errorf(cluster.ErrExists, "%s has not confirmed yet that it deleted %s; wait, or free the name with `ciao edge stop --force %[2]s`", existing.Host.Address, c.Name)
		case found:
			return edgeapi.Errorf(cluster.ErrExists, "a container named %s already exists; choose another name, or delete it with `ciao edge stop %[1]s`", c.Name)
		}
	}
	if held := len(r.runs) + len(rs.where(func(rec record) bool { return rec.named() && r.runs[rec.Name] == nil })); held+len(r.containers) > edgeapi.MaxRequested {
		return edgeapi.Errorf(cluster.ErrOverQuota, "a member can ask for at most %d containers, and this one has %d; stop some, or use another member", edgeapi.MaxRequested, held)
	}
	for _, c := range r.containers {
		r.runs[c.Name] = r
	}
	return nil
}

func (r *run) releaseNames() {
	r.naming.Lock()
	defer r.naming.Unlock()
	for _, c := range r.containers {
		delete(r.runs, c.Name)
	}
	close(r.done)
}

// running returns the runs in progress, by the names of their containers.
func (m *member) running() map[string]*run {
	m.naming.Lock()
	defer m.naming.Unlock()
	return maps.Clone(m.runs)
}

// abort ends the run, and waits until it has cleaned up.
func (r *run) abort(ctx context.Context, cause error) error {
	r.cancel(cause)
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// owns reports whether this run wrote a record.
func (r *run) owns(rec record) bool { return rec.named() && r.index(rec.Name) >= 0 }

func (r *run) index(name string) int {
	return slices.IndexFunc(r.containers, func(c edgeapi.Container) bool { return c.Name == name })
}

// start places one group after the other, and then waits for all containers.
func (r *run) start(ctx context.Context) ([]edgeapi.Status, error) {
	if err := r.firstRound(ctx); err != nil {
		return nil, err
	}
	var all []placed
	var reachable []edgeapi.Status
	groups := groupsOf(r.containers)
	for i, g := range groups {
		g, complete := g.withAddresses(reachable)
		if !complete {
			r.say(g, "the environment has no room for the addresses of all earlier containers")
		}
		p, err := r.place(ctx, g, all)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
		if g.hasPorts() && i < len(groups)-1 {
			statuses, err := r.observe(ctx, p, false)
			if err == nil && slices.ContainsFunc(statuses, r.lacksPorts) {
				statuses, err = r.await(ctx, p)
			}
			if err != nil {
				return nil, err
			}
			reachable = append(reachable, statuses...)
		}
	}
	return r.awaitAll(ctx, all)
}

// awaitAll returns the statuses in the order of the request.
func (r *run) awaitAll(ctx context.Context, all []placed) ([]edgeapi.Status, error) {
	started := make([]edgeapi.Status, len(r.containers))
	waiting, ctx := errgroup.WithContext(ctx)
	waiting.SetLimit(maxAwaited)
	for _, p := range all {
		waiting.Go(func() error {
			statuses, err := r.await(ctx, p)
			for _, s := range statuses {
				started[r.index(s.Name)] = s
			}
			return err
		})
	}
	return started, waiting.Wait()
}

// lacksPorts reports whether a container's ports are not published yet. A host knows them only once
// its CNCI runs.
func (r *run) lacksPorts(s edgeapi.Status) bool {
	return len(s.Ports) == 0 && len(r.containers[r.index(s.Name)].Ports) > 0
}

// await returns when all containers of a placement are active with their ports, or one has failed.
func (r *run) await(ctx context.Context, p placed) ([]edgeapi.Status, error) {
	for began, said := time.Now(), ""; ; {
		asked := time.Now()
		statuses, err := r.observe(ctx, p, true)
		if err != nil {
			return nil, err
		}
		var slow *edgeapi.Status
		for i, s := range statuses {
			switch cluster.State(s.State) {
			case cluster.Active:
				r.active.LoadOrStore(s.Name, time.Now())
				if r.lacksPorts(s) {
					slow = &statuses[i]
					slow.Reason = "waiting for its ports to be published"
				}
			case cluster.Failed, cluster.Stopped, cluster.Deleting, edgeapi.Lost:
				return nil, fmt.Errorf("%s did not start on %s: %s", s.Name, s.Member, cmp.Or(s.Reason, "it is "+s.State))
			default:
				slow = &statuses[i]
			}
		}
		if slow == nil {
			return statuses, nil
		}
		if limit := r.scale.Of(startTimeout); time.Since(began) > limit {
			return nil, edgeapi.Errorf(cluster.ErrTimeout, "%s is still %s on %s after %s", slow.Name, slow.State, slow.Member, limit)
		}
		if step := describeStep(*slow); step != said {
			said = step
			r.progress(edgeapi.Progress{Name: slow.Name, Message: step})
		}
		// Only a host that does not wait makes this sleep.
		if err := wait.Sleep(ctx, repeatPause-time.Since(asked)); err != nil {
			return nil, err
		}
	}
}

func describeStep(s edgeapi.Status) string {
	step := fmt.Sprintf("%s on %s", s.State, s.Member)
	switch {
	case s.Reason != "":
		return step + ": " + s.Reason
	case s.State == string(cluster.Starting):
		return step + ": pulling the image can take a while"
	}
	return step
}

// observe returns the status of each container of a placement.
func (r *run) observe(ctx context.Context, p placed, wait bool) (statuses []edgeapi.Status, err error) {
	own := func() []record { return r.ledger.read().where(func(rec record) bool { return rec.Placement == p.id }) }
	err = r.insist(ctx, p, func(ctx context.Context, host link) error {
		if _, local := host.(localLink); local && wait {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, r.scale.StatusWait())
			defer cancel()
		}
		reported, err := host.Status(ctx, r.self.ID, p.id, wait)
		statuses = nil
		for _, rec := range own() {
			statuses = append(statuses, rec.status(reported, nil))
		}
		return err
	})
	return statuses, err
}

// insist repeats a request to a placement's host until it succeeds, or hostPatience ends.
func (r *run) insist(ctx context.Context, p placed, request func(context.Context, link) error) error {
	patient, cancel := r.within(ctx, hostPatience)
	defer cancel()
	for first, last := true, error(nil); ; first = false {
		host, _, err := r.open(patient, p.host)
		if err == nil {
			err = request(patient, host)
			host.Close()
		}
		if err == nil {
			return nil
		}
		if first || patient.Err() == nil {
			last = err
		}
		if first && ctx.Err() == nil {
			r.say(p.group, "%s does not answer (%v); asking again", p.host.Address, err)
		}
		if wait.Sleep(patient, repeatPause) != nil {
			return cmp.Or(context.Cause(ctx), edgeapi.Errorf(cluster.ErrUnavailable, "%s was asked to run %s and does not answer (%v)", p.host.Address, p.group, last))
		}
	}
}

// undo deletes what the run may have started, and adds the outcome to its error.
func (r *run) undo(cause error) error {
	r.ledger.note(func(rs *records) { rs.edit(r.owns, (*record).undo) }) // Tentative on disk means the same
	started := r.ledger.read().where(r.owns)
	if len(started) == 0 {
		return cause
	}
	r.progress(edgeapi.Progress{Message: "deleting the containers that this run started"})
	for i, rec := range started { // copies, so that only this attempt discards data
		started[i].DiscardData = r.disposable(rec.Name)
	}
	var kept, left []string
	for _, failure := range r.stopAll(r.life, started) {
		if where := fmt.Sprintf("%s on %s", failure.Name, failure.Host.Address); failure.hasData() {
			kept = append(kept, where)
		} else {
			left = append(left, where)
		}
	}
	var exceptions []string
	if len(left) > 0 {
		exceptions = append(exceptions, "these are deleted only when their hosts answer: "+listed(left, ", "))
	}
	if len(kept) > 0 {
		exceptions = append(exceptions, "these may have data by now, and run until `ciao edge stop --discard-data`: "+listed(kept, ", "))
	}
	if len(exceptions) > 0 {
		return fmt.Errorf("%w; this run is undone, but %s", cause, strings.Join(exceptions, "; "))
	}
	return fmt.Errorf("%w; the containers of this run were deleted", cause)
}

// disposable reports whether a container is too new to have data that matters.
func (r *run) disposable(name string) bool {
	since, seen := r.active.Load(name)
	return !seen || time.Since(since.(time.Time)) < r.scale.Of(disposableFor)
}

func (r *run) say(g group, format string, args ...any) {
	r.progress(edgeapi.Progress{Name: g.String(), Message: fmt.Sprintf(format, args...)})
}
