package edge

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// A host has listTimeout for its answers, and listTimeoutEach more for each container.
const (
	listTimeout     = 3 * time.Second
	listTimeoutEach = 20 * time.Millisecond
)

// status combines a record with what its host reported, or with the error of asking.
func (r record) status(reported []edgeapi.Status, err error) edgeapi.Status {
	var s edgeapi.Status
	i := slices.IndexFunc(reported, func(s edgeapi.Status) bool { return s.Name == r.Container })
	switch {
	case r.HostLeft:
		s.State, s.Reason = edgeapi.Lost, "its host left the edge"
	case err != nil && r.Stopping:
		s.State, s.Reason = string(cluster.Deleting), fmt.Sprintf("its host does not answer (%v)", err)
	case err != nil:
		s.State, s.Reason = edgeapi.Missing, fmt.Sprintf("its host does not answer (%v)", err)
	case i >= 0:
		s = reported[i]
	default:
		s.State, s.Reason = edgeapi.Lost, "it was deleted on its host"
	}
	if r.Stopping && err == nil {
		s.State, s.Reason = string(cluster.Deleting), ""
	}
	if r.StopRefused && s.Reason == "" && !r.Stopping {
		s.Reason = "kept after a stop or a failed run, because it has data"
	}
	s.Name, s.Image, s.Member, s.Created = r.Name, r.Image, r.Host.Address, r.Created
	return s
}

// surveyed is a record with its status.
type surveyed struct {
	record record
	edgeapi.Status
	silent bool // its host did not answer
}

// survey asks all hosts at once.
func (m *member) survey(ctx context.Context, all []record) (results []surveyed) {
	var mu sync.Mutex
	inParallel(byHost(all), -1, func(onHost []record) {
		found := m.surveyHost(ctx, onHost)
		mu.Lock()
		defer mu.Unlock()
		results = append(results, found...)
	})
	sorting.Sort(results, func(a, b surveyed) int { return cmp.Compare(a.Name, b.Name) })
	return results
}

func (m *member) surveyHost(ctx context.Context, all []record) (results []surveyed) {
	ctx, cancel := m.within(ctx, listTimeout+time.Duration(len(all))*listTimeoutEach)
	defer cancel()
	var host link
	var err error
	address := all[0].Host.Address
	if !all[0].HostLeft {
		if host, address, err = m.open(ctx, all[0].Host); err == nil {
			defer host.Close()
		}
	}
	var reported []edgeapi.Status
	for i, r := range all {
		// The records of a placement are adjacent.
		if host != nil && (i == 0 || r.Placement != all[i-1].Placement) {
			reported, err = host.Status(ctx, m.self.ID, r.Placement, false)
		}
		r.Host.Address = address
		results = append(results, surveyed{r, r.status(reported, err), err != nil})
	}
	return results
}

// list returns the containers that this member asked for, sorted by name.
func (m *member) list(ctx context.Context) []edgeapi.Status {
	running := m.running()
	statuses := []edgeapi.Status{}
	for _, s := range m.survey(ctx, m.ledger.read().where(record.named)) {
		if s.record.Tentative && s.State == edgeapi.Lost { // the request is still on its way
			s.State, s.Reason = edgeapi.Placing, ""
		}
		statuses = append(statuses, s.Status)
		delete(running, s.Name)
	}
	for name, r := range running {
		c := r.containers[r.index(name)]
		statuses = append(statuses, edgeapi.Status{Name: name, State: edgeapi.Placing, Image: c.Image, Created: r.created})
	}
	sorting.Sort(statuses, func(a, b edgeapi.Status) int { return cmp.Compare(a.Name, b.Name) })
	return statuses
}

func (m *member) logs(ctx context.Context, name string, options edgeapi.LogOptions, out io.Writer) error {
	r, found := m.ledger.read().find(name)
	switch {
	case !found && m.running()[name] != nil:
		return edgeapi.Errorf(cluster.ErrConflict, "%s has no host yet; try again when it runs", name)
	case !found:
		return notFound(name)
	case r.HostLeft:
		return edgeapi.Errorf(cluster.ErrNotFound, "the output of %s is gone, because its host %s left the edge", name, r.Host.Address)
	}
	host, address, err := m.open(ctx, r.Host)
	if err != nil {
		return edgeapi.Errorf(cluster.ErrUnavailable, "%s, the host of %s, does not answer (%v); try again when it is back", address, name, err)
	}
	defer host.Close()
	return cluster.Wrap(host.Logs(ctx, m.self.ID, r.Placement, r.Container, options, out), "logs of %s on %s", name, address)
}
