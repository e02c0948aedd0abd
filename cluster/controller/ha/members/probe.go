package members

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// Times of probing, at a scale of 1.
const (
	probeInterval = time.Second
	probeLimit    = 2 * time.Second
	downAfter     = 4 * time.Second // of silence; a restart takes less
)

// maxListed bounds each list of a report.
const maxListed = 64

// observation holds the results of the leader's probes of one member in this term.
type observation struct {
	report cluster.ControllerReport // the last answer
	steady bool                     // the last two probes had that answer
	silent time.Time                // when the first of the unanswered probes began; zero if the last was answered
}

// after returns the observation after another probe. A report from another node is no answer: the
// address has passed to another controller.
func (o observation) after(node string, report cluster.ControllerReport, err error, begun time.Time) observation {
	if err != nil || report.Node != node {
		if o.steady = false; o.silent.IsZero() {
			o.silent = begun
		}
		return o
	}
	report = bounded(report)
	o.report.MissingImages = report.MissingImages              // it changes steadily while they are fetched
	if report.Cause == o.report.Cause && o.report.Node != "" { // only a new cause is a change
		report.Reason = o.report.Reason
	}
	return observation{report: report, steady: o.silent.IsZero() && reflect.DeepEqual(o.report, report)}
}

// bounded returns a report as it reads back from a row.
func bounded(r cluster.ControllerReport) cluster.ControllerReport {
	texts := func(all []string) (kept []string) {
		for _, text := range all[:min(len(all), maxListed)] {
			kept = append(kept, state.Clip(text))
		}
		return kept
	}
	r.Version, r.Cause, r.Reason = state.Clip(r.Version), cluster.Cause(state.Clip(string(r.Cause))), state.Clip(r.Reason)
	r.Identities, r.Differing, r.FileProblem = texts(r.Identities), texts(r.Differing), state.Clip(r.FileProblem)
	r.DiskProblem = state.Clip(r.DiskProblem)
	r.Unreached = slices.Sorted(slices.Values(r.Unreached[:min(len(r.Unreached), maxListed)]))
	return r
}

// probe asks all members at once, and returns the new observations by member id.
func (m *Manager) probe(ctx context.Context, all roster, before map[uint64]observation) map[uint64]observation {
	ctx, cancel := context.WithTimeout(ctx, max(probeLimit, m.scaled(probeLimit)))
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	begun, seen := time.Now(), map[uint64]observation{}
	for _, e := range all.where(isMember) {
		asking.Go(func() {
			report, err := m.Probe(ctx, e.Addresses.API)
			mu.Lock()
			defer mu.Unlock()
			seen[e.Member] = before[e.Member].after(e.Node, report, err, begun)
		})
	}
	asking.Wait()
	return seen
}
