package cli

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/cli/internal/intel"
	"github.com/ciaocloud/ciao/cluster/cli/internal/starttimes"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// tracedBatch is the set of instances that have one trace label.
type tracedBatch struct {
	Label     string `json:"label"`
	Instances int    `json:"instances"`
}

func (s *session) listTraces() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "traces", Aliases: []string{"trace"}, Usage: "List the batches of instances with the label trace=LABEL",
		UsageText: "  ciao list traces",
		Action: listed(s, user, terminal.Columns[tracedBatch]("label, instances", nil), func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) (batches []tracedBatch, err error) {
			all, err := c.Instances(ctx, client.InstanceFilter{})
			counts := map[string]int{}
			for _, instance := range all {
				if label, has := instance.Labels[intel.TraceLabel]; has {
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

var batchColumns = terminal.Columns("label, instances, measured, total, each, controller, scheduler, launcher", map[string]func(starttimes.Batch) string{
	"instances":  func(b starttimes.Batch) string { return terminal.Text(b.Instances) },
	"total":      func(b starttimes.Batch) string { return inSeconds(b.Total) },
	"each":       func(b starttimes.Batch) string { return withDeviation(b.Average, b.Variance) },
	"controller": func(b starttimes.Batch) string { return withDeviation(b.Controller, b.ControllerVariance) },
	"scheduler":  func(b starttimes.Batch) string { return withDeviation(b.Scheduler, b.SchedulerVariance) },
	"launcher":   func(b starttimes.Batch) string { return withDeviation(b.Launcher, b.LauncherVariance) },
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
		Action: shown(s, user, batchColumns, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (starttimes.Batch, error) {
			label := args[0]
			if !strings.Contains(label, "=") {
				label = intel.TraceLabel + "=" + label
			}
			batch, err := c.Instances(ctx, client.InstanceFilter{Labels: []string{label}})
			if err != nil {
				return starttimes.Batch{}, err
			}
			if len(batch) == 0 {
				return starttimes.Batch{}, fmt.Errorf("%w; `ciao list traces` shows the labels", cluster.NotFound("trace", args[0]))
			}
			times, err := starttimes.Measure(ctx, c, args[0], batch)
			if err == nil && times.Measured == 0 {
				err = exit.Conflict("no instance of %q is active after its first start with a trace; wait for them, or create a new batch", args[0])
			}
			return times, err
		}),
	})
}
