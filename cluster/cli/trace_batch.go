package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// tracedBatch is the set of instances that have one trace label.
type tracedBatch struct {
	Label     string `json:"label"`
	Instances int    `json:"instances"`
}

func (s *session) listTraces() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "traces", Aliases: []string{"trace"}, Usage: "List the batches of instances that have the label trace=LABEL",
		UsageText: "  ciao list traces",
		Action: listed(s, user, terminal.Columns[tracedBatch]("label, instances", nil), func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) (batches []tracedBatch, err error) {
			all, err := c.Instances(ctx, client.InstanceFilter{})
			counts := map[string]int{}
			for _, instance := range all {
				if label, has := instance.Labels[traceLabel]; has {
					counts[label]++
				}
			}
			for _, label := range slices.Sorted(maps.Keys(counts)) {
				batches = append(batches, tracedBatch{label, counts[label]})
			}
			return batches, err
		}),
	})
}

// batchTimes summarises how long the instances of a batch took to start. Times are in seconds, and
// the field names are those of Intel's ciao.
type batchTimes struct {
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

var batchColumns = terminal.Columns("label, instances, measured, total, each, controller, scheduler, launcher", map[string]func(batchTimes) string{
	"instances":  func(b batchTimes) string { return terminal.Text(b.Instances) },
	"total":      func(b batchTimes) string { return inSeconds(b.Total) },
	"each":       func(b batchTimes) string { return withDeviation(b.Average, b.Variance) },
	"controller": func(b batchTimes) string { return withDeviation(b.Controller, b.ControllerVariance) },
	"scheduler":  func(b batchTimes) string { return withDeviation(b.Scheduler, b.SchedulerVariance) },
	"launcher":   func(b batchTimes) string { return withDeviation(b.Launcher, b.LauncherVariance) },
})

func inSeconds(s float64) string { return nouns.Microseconds(time.Duration(s * float64(time.Second))) }

func withDeviation(mean, variance float64) string {
	return inSeconds(mean) + " ± " + inSeconds(math.Sqrt(variance))
}

func (s *session) showTrace() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "trace", Aliases: []string{"traces"}, ArgsUsage: "LABEL", Usage: "Show how long a batch of instances took to start",
		UsageText: "  ciao create instance web --instances 100 --label trace=monday --wait\n  ciao show trace monday",
		Description: `LABEL selects the instances with the label trace=LABEL; KEY=VALUE selects by any label. Instances
are measured while they are active after their first start, and the controller has its trace.
Total is the time from the first creation until the last is active. The other times are means with
their standard deviations, by the clocks of several machines.`,
		Action: shown(s, user, batchColumns, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (batchTimes, error) {
			label := args[0]
			if !strings.Contains(label, "=") {
				label = traceLabel + "=" + label
			}
			batch, err := c.Instances(ctx, client.InstanceFilter{Labels: []string{label}})
			if err != nil {
				return batchTimes{}, err
			}
			if len(batch) == 0 {
				return batchTimes{}, fmt.Errorf("%w; `ciao list traces` shows the labels", cluster.NotFound("trace", args[0]))
			}
			starts, err := firstStarts(ctx, c, batch)
			if err == nil && len(starts) == 0 {
				err = conflict("no instance of %q is active after its first start with a trace; wait for them, or create a new batch", args[0])
			}
			return summarize(args[0], len(batch), starts), err
		}),
	})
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

func summarize(label string, instances int, starts []startTimes) batchTimes {
	b := batchTimes{Label: label, Instances: instances, Measured: len(starts)}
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
