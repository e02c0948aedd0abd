// Package starttimes measures how long a batch of instances took to start, from their traces.
package starttimes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Batch summarises how long the instances of a batch took to start. Times are in seconds, and
// the field names are those of Intel's ciao.
type Batch struct {
	Label              string  `json:"label"`
	Instances          int     `json:"num_instances"`
	Measured           int     `json:"measured"`
	Total              float64 `json:"total_elapsed"`
	Average            float64 `json:"average_elapsed"`
	Variance           float64 `json:"variance"`
	Controller         float64 `json:"average_controller_elapsed"`
	ControllerVariance float64 `json:"controller_variance"`
	Scheduler          float64 `json:"average_scheduler_elapsed"`
	SchedulerVariance  float64 `json:"scheduler_variance"`
	Launcher           float64 `json:"average_launcher_elapsed"`
	LauncherVariance   float64 `json:"launcher_variance"`
}

// Measure summarises the instances that are active after their first start and still have its
// trace.
func Measure(ctx context.Context, c *client.Client, label string, batch []api.Instance) (Batch, error) {
	starts, err := firstStarts(ctx, c, batch)
	return summarize(label, len(batch), starts), err
}

// startTimes are the moments of an instance's first start.
type startTimes struct {
	created time.Time
	sent    time.Time // by the controller
	arrived time.Time // at the launcher
	active  time.Time
}

// firstStarts returns the times of those instances whose first start can still be measured.
func firstStarts(ctx context.Context, c *client.Client, batch []api.Instance) (starts []startTimes, err error) {
	for _, i := range batch {
		if i.State != cluster.Active || i.Restarts > 0 {
			continue
		}
		traces, err := c.Traces(ctx, i.ID)
		if err != nil && !errors.Is(err, cluster.ErrNotFound) { // it may have been deleted since
			return nil, err
		}
		// A refusal by a node starts a new generation, too.
		at := slices.IndexFunc(traces, func(t api.Trace) bool { return t.Command == "Start" && t.Generation == i.Generation })
		if at >= 0 && i.Generation <= uint64(1+len(i.Refusals)) {
			hops := traces[at].Hops
			starts = append(starts, startTimes{i.Created, hops[0].Received, hops[len(hops)-1].Received, i.Changed})
		}
	}
	return starts, nil
}

func summarize(label string, instances int, starts []startTimes) Batch {
	b := Batch{Label: label, Instances: instances, Measured: len(starts)}
	if len(starts) == 0 {
		return b
	}
	first := slices.MinFunc(starts, func(a, b startTimes) int { return a.created.Compare(b.created) })
	last := slices.MaxFunc(starts, func(a, b startTimes) int { return a.active.Compare(b.active) })
	b.Total = last.active.Sub(first.created).Seconds()
	statistics := func(of func(startTimes) time.Duration) (mean, variance float64) {
		n := float64(len(starts))
		for _, s := range starts {
			mean += of(s).Seconds() / n
		}
		for _, s := range starts {
			deviation := of(s).Seconds() - mean
			variance += deviation * deviation / n
		}
		return mean, variance
	}
	b.Average, b.Variance = statistics(func(s startTimes) time.Duration { return s.active.Sub(s.created) })
	b.Controller, b.ControllerVariance = statistics(func(s startTimes) time.Duration { return s.sent.Sub(s.created) })
	b.Scheduler, b.SchedulerVariance = statistics(func(s startTimes) time.Duration { return s.arrived.Sub(s.sent) })
	b.Launcher, b.LauncherVariance = statistics(func(s startTimes) time.Duration { return s.active.Sub(s.arrived) })
	return b
}
