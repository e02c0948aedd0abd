//go:build linux && !clientonly

package hostcli

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/daemon/simulation"
	"github.com/ciaocloud/ciao/internal/idleheap"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Simulate measures the cluster's own daemons on this machine; it needs no cluster.
func (Commands) Simulate() *cli.Command {
	config := simulation.Config{}
	var output terminal.Output
	var delay string
	verbose := false
	return output.For(&cli.Command{
		Name: "simulate", Usage: "Benchmark the real daemons with simulated instances",
		UsageText: `  ciao simulate --nodes 1000 --instances 10000 --tenants 40
  ciao simulate --nodes 20 --instances 200 --start-delay 1ms-1s --failures 0.1 -o json
  ciao simulate --nodes 1000 --instances 10000 --tenants 40 --disconnect 3s
  ciao simulate edge --members 131072 --use 0.8 --churn 0.1`,
		Subcommands: []*cli.Command{simulateEdge()},
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 2, Destination: &config.Nodes, Usage: "`NUMBER` of nodes that run instances"},
			&cli.IntFlag{Name: "instances", Value: 4, Destination: &config.Instances, Usage: "`NUMBER` of instances that the tenants create"},
			&cli.IntFlag{Name: "tenants", Value: 1, Destination: &config.Tenants, Usage: "`NUMBER` of tenants that share them evenly"},
			&cli.StringFlag{Name: "start-delay", Value: "0s", Destination: &delay, Usage: "start-up `TIME` of an instance: 1ms, or a range such as 1ms-1s"},
			&cli.Float64Flag{Name: "failures", Destination: &config.Failures, Usage: "`SHARE` of starts that fail, from 0 to less than 1; other nodes try again"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Destination: &config.Seed, Usage: "random seed (a `NUMBER`) for delays and failures"},
			&cli.DurationFlag{Name: "disconnect", Destination: &config.Disconnect, Usage: "disconnect all nodes this `TIME` after the first request"},
			&cli.BoolFlag{Name: "probe", Destination: &config.Probe, Usage: "meanwhile, time API reads and new tenants' first instances"},
			&cli.Float64Flag{Name: "time-scale", Value: 1, Destination: &config.TimeScale, Usage: "multiply all deadlines by this `NUMBER`, for a busy machine"},
			&cli.StringFlag{Name: "placement", Destination: &config.Placement, Usage: "`POLICY`: " + cluster.PlacementChoices},
			&cli.BoolFlag{Name: "memory", Destination: &config.Memory, Usage: "keep the store in memory, not in an embedded etcd"},
			&cli.BoolFlag{Name: "verbose", Destination: &verbose, Usage: "print the daemons' logs"},
		},
		Action: func(run *cli.Context) error {
			if err := config.StartDelay.UnmarshalText([]byte(delay)); err != nil {
				return terminal.Usage("--start-delay: %w", err)
			}
			if verbose {
				config.Logger = slog.New(slog.NewTextHandler(run.App.ErrWriter, nil))
			}
			go idleheap.Grow(run.Context) // as a real controller does
			report, err := simulation.Run(run.Context, config)
			if err != nil {
				return err
			}
			if err := terminal.Show(run.App.Writer, output, report, simulationColumns); err != nil {
				return err
			}
			return simulated(report)
		},
	})
}

// runSimulatedNodes is the child process of `ciao simulate`.
func runSimulatedNodes() *cli.Command {
	return &cli.Command{
		Name:      simulation.NodesRole,
		Hidden:    true,
		UsageText: "  ciao run " + simulation.NodesRole,
		Action: func(*cli.Context) error {
			return cluster.Wrap(simulation.ServeNodes(os.Stdin, os.Stdout), "simulated nodes")
		},
	}
}

// simulated is an error when not all instances came to run.
func simulated(report simulation.Report) error {
	if report.Failed == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d instances failed permanently; `--verbose` shows why", report.Failed, report.Failed+report.Active)
}

var simulationColumns = terminal.Columns("active, failed, refused, nodes connected, api answered, total, placed, started, activated, whole, processor, commits, "+
	"sent again, nodes asked, storm, frames sent, frames received, heap, resident, goroutines, control plane, simulated nodes, api reads, small tenants", map[string]func(simulation.Report) string{
	"nodes connected": func(r simulation.Report) string { return r.Connected.String() },
	"api answered":    func(r simulation.Report) string { return r.Answered.String() },
	"total":           func(r simulation.Report) string { return r.Total.String() },
	"processor":       func(r simulation.Report) string { return r.Cost.CPU.String() },
	"commits":         func(r simulation.Report) string { return fmt.Sprintf("%d, busy %s", r.Cost.Commits, r.Cost.CommitBusy) },
	"sent again": func(r simulation.Report) string {
		return strings.TrimSuffix(fmt.Sprintf("%d: %s", r.Cost.Retries, counts(r.Cost.Repeated)), ": ")
	},
	"nodes asked": func(r simulation.Report) string {
		return fmt.Sprintf("%d times what became of starts", r.Cost.Questions)
	},
	"storm":           func(r simulation.Report) string { return r.Storm.String() },
	"frames sent":     func(r simulation.Report) string { return counts(r.Cost.Sent) },
	"frames received": func(r simulation.Report) string { return counts(r.Cost.Received) },
	"heap": func(r simulation.Report) string {
		return fmt.Sprintf("%d MiB, before %d MiB", r.Cost.HeapMiB, r.Cost.NodesMiB)
	},
	"resident":        func(r simulation.Report) string { return fmt.Sprintf("%d MiB at most", r.Cost.PeakMiB) },
	"control plane":   func(r simulation.Report) string { return r.Cost.Control.String() },
	"simulated nodes": func(r simulation.Report) string { return r.Cost.Nodes.String() },
	"api reads":       func(r simulation.Report) string { return cmp.Or(r.Probes, &simulation.Probes{}).Reads.String() },
	"small tenants":   func(r simulation.Report) string { return cmp.Or(r.Probes, &simulation.Probes{}).Starts.String() },
	"goroutines":      func(r simulation.Report) string { return fmt.Sprint(r.Cost.Goroutines) },
})

// counts lists numbers by name, largest first.
func counts(numbers map[string]uint64) string {
	names := sorting.Sorted(maps.Keys(numbers), func(a, b string) int {
		return cmp.Or(cmp.Compare(numbers[b], numbers[a]), strings.Compare(a, b))
	})
	for i, name := range names {
		names[i] = fmt.Sprintf("%d %s", numbers[name], name)
	}
	return strings.Join(names, ", ")
}
