package edge

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	stopPause = 10 * time.Second // between repetitions
	stopRound = 2 * time.Minute  // so that one slow host cannot hold up the stops of others
	// releasedFor is how long a stop is repeated after --force has freed the name.
	releasedFor  = 30 * 24 * time.Hour
	hostsAtOnce  = 64
	stopsPerHost = 8 // at a time; each may take the container's grace period
)

func notFound(name string) error {
	return edgeapi.Errorf(cluster.ErrNotFound, "this member has no container named %.80q; see `ciao edge list`", name)
}

// stop deletes a container. It records the request first, so that it is repeated until the host
// answers.
func (m *member) stop(ctx context.Context, request edgeapi.StopRequest) error {
	starting := m.running()[request.Name]
	if starting != nil {
		if err := starting.abort(ctx, errors.New("`ciao edge stop "+request.Name+"` cancelled this run")); err != nil {
			return err
		}
	}
	var target record
	var found bool
	unrecorded := m.ledger.apply(func(rs *records) {
		// A tentative record belongs to a run that has begun since.
		if target, found = rs.find(request.Name); found && !target.Tentative {
			rs.edit(target.is, func(r *record) {
				r.Stopping, r.DiscardData = true, r.DiscardData || request.DiscardData
				target = *r
			})
		}
	})
	if !found || target.Tentative {
		if starting != nil {
			return nil
		}
		return notFound(request.Name)
	}
	failures := m.stopAll(ctx, []record{target})
	if len(failures) == 0 {
		return nil
	}
	err, address := failures[0].err, target.Host.Address
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case failures[0].hasData():
		m.ledger.note(func(rs *records) { rs.edit(target.is, func(r *record) { r.StopRefused = false }) }) // the error reports it
		return edgeapi.Errorf(cluster.ErrConflict,
			"%s is unchanged on %s, because it has data in a VOLUME of %s; to delete it with its data, add --discard-data", target.Name, address, target.Image)
	case unrecorded != nil:
		return edgeapi.Errorf(cluster.ErrUnavailable, "%s has not deleted %s (%v), and the request cannot be recorded: %v", address, target.Name, err, unrecorded)
	case request.Force:
		return m.ledger.commit(func(rs *records) {
			rs.edit(func(r record) bool { return r.is(target) && r.Stopping }, func(r *record) { r.Released = time.Now().UTC() })
		})
	}
	return edgeapi.Errorf(cluster.ErrUnavailable,
		"%s has not deleted %s (%v); this member keeps asking until it has; to free the name now, add --force", address, target.Name, err)
}

// stopFailure is a container whose deletion its host has not confirmed.
type stopFailure struct {
	record
	err error
}

func (f stopFailure) hasData() bool { return !f.DiscardData && errors.Is(f.err, cluster.ErrConflict) }

// stopAll asks hosts once to delete containers, and records their answers.
func (m *member) stopAll(ctx context.Context, targets []record) (failures []stopFailure) {
	var mu sync.Mutex
	var deleted []record
	inParallel(byHost(targets), hostsAtOnce, func(onHost []record) {
		shares := slices.Collect(slices.Chunk(onHost, (len(onHost)+stopsPerHost-1)/stopsPerHost))
		inParallel(shares, stopsPerHost, func(share []record) {
			m.stopOnHost(ctx, share, func(r record, err error) {
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					deleted = append(deleted, r)
				} else {
					failures = append(failures, stopFailure{r, err})
				}
			})
		})
	})
	m.ledger.note(func(rs *records) {
		rs.remove(func(r record) bool { return slices.ContainsFunc(deleted, r.is) })
		for _, failure := range failures {
			if failure.hasData() {
				rs.keep(failure.record)
			}
		}
	})
	sorting.Sort(failures, func(a, b stopFailure) int { return cmp.Compare(a.Name, b.Name) })
	return failures
}

// stopOnHost uses one connection for containers of one host.
func (m *member) stopOnHost(ctx context.Context, targets []record, outcome func(record, error)) {
	var host link
	var err error
	if !targets[0].HostLeft { // else it has deleted them all
		if host, _, err = m.open(ctx, targets[0].Host); err == nil {
			defer host.Close()
		}
	}
	for _, r := range targets {
		if host != nil {
			asking, cancel := m.within(ctx, requestTimeout)
			err = host.Stop(asking, m.self.ID, edgeapi.Stop{Placement: r.Placement, Name: r.Container, DiscardData: r.DiscardData})
			cancel()
		}
		outcome(r, err)
	}
}

// keep withdraws a stop that the host has refused because of the container's data. A container
// whose name was freed gets a new one.
func (rs *records) keep(kept record) {
	rs.edit(func(r record) bool { return r.is(kept) && !r.DiscardData }, func(r *record) {
		if !r.named() {
			r.Name = keptName(*r)
		}
		r.StopRefused = r.StopRefused || r.Stopping // else a concurrent request was refused first
		r.Stopping, r.Released = false, time.Time{}
	})
}

// keptName has a random part of the placement's id, so that it is not the name of a later run.
func keptName(r record) string {
	return r.Container[:min(len(r.Container), 49)] + "-kept-" + r.Placement[len(r.Placement)-8:]
}

// repeatStops repeats the stops that hosts have not confirmed, until ctx ends.
func (m *member) repeatStops(ctx context.Context) {
	for ctx.Err() == nil {
		m.ledger.note(m.expireReleased) // also repeats a write that failed
		if pending := m.ledger.read().where(func(r record) bool { return r.Stopping }); len(pending) > 0 {
			rand.Shuffle(len(pending), func(i, j int) { pending[i], pending[j] = pending[j], pending[i] })
			round, cancel := m.within(ctx, stopRound)
			m.stopAll(round, pending)
			cancel()
		}
		_ = wait.Sleep(ctx, m.scale.Of(stopPause)) // the loop checks ctx
	}
}

// expireReleased bounds the age and the number of records without a name.
func (m *member) expireReleased(rs *records) {
	excess := len(rs.where(func(r record) bool { return !r.named() })) - edgeapi.MaxRequested
	rs.remove(func(r record) bool {
		if r.named() || excess <= 0 && time.Since(r.Released) < releasedFor {
			return false
		}
		excess--
		m.logger.Warn("giving up deleting a container whose host does not answer", "container", r.Name, "host", r.Host.Address)
		return true
	})
}
