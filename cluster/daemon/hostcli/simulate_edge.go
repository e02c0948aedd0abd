//go:build linux && !clientonly

package hostcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/daemon/simulation"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// simulateEdge runs the gossip code of many members in this process.
func simulateEdge() *cli.Command {
	var config simulation.EdgeConfig
	var output terminal.Output
	var countMemory bool
	return output.For(&cli.Command{
		Name:  "edge",
		Usage: "Simulate an edge whose members come and go, on the real gossip code",
		UsageText: `  ciao simulate edge
  ciao simulate edge --members 1048576 --use 0.8 --churn 0.1
  ciao simulate edge --members 1000 --loss 0.05 --duration 1h -o json`,
		Description: `Members and requests have the sizes of CARAVELA's simulator, except that requests need half
the memory. Each member takes about 3 KiB. The same flags always give the same results.`,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "members", Value: 1 << 13, Destination: &config.Members, Usage: "`NUMBER` of members"},
			&cli.Float64Flag{Name: "use", Value: 0.8, Destination: &config.Use, Usage: "`SHARE` of the scarcer resource to fill"},
			&cli.Float64Flag{Name: "churn", Value: 0.1, Destination: &config.Churn, Usage: "`SHARE` of the members that are replaced per hour"},
			&cli.Float64Flag{Name: "loss", Destination: &config.Loss, Usage: "`SHARE` of the messages that are lost"},
			&cli.BoolFlag{Name: "count-memory", Value: true, Destination: &countMemory, Usage: "count memory as well as CPUs, as real members do"},
			&cli.Float64Flag{Name: "memory-scale", Value: 0.5, Destination: &config.MemoryScale, Usage: "`FACTOR` for the memory of CARAVELA's requests"},
			&cli.DurationFlag{Name: "warm-up", Value: 10 * time.Minute, Destination: &config.WarmUp, Usage: "simulated `TIME` before the measurement"},
			&cli.DurationFlag{Name: "duration", Value: 5 * time.Minute, Destination: &config.Duration, Usage: "simulated `TIME` of the measurement"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Destination: &config.Seed, Usage: "random seed (a `NUMBER`)"},
		},
		Action: func(run *cli.Context) error {
			if flags := run.Lineage()[1].LocalFlagNames(); len(flags) > 0 {
				return terminal.Usage("--%s is for a simulated cluster, not an edge; see `ciao simulate edge --help`", flags[0])
			}
			if !countMemory {
				config.MemoryScale = 0
			}
			erase := func() {}
			if terminal.Interactive(run.App.ErrWriter) {
				config.Progress, erase = showPercent(run.App.ErrWriter)
			}
			report, err := simulation.RunEdge(run.Context, config)
			erase()
			if errors.Is(err, context.Canceled) {
				return terminal.Silent(err)
			} else if err != nil {
				return err
			}
			if err := terminal.Show(run.App.Writer, output, report, edgeSimulationColumns); err != nil {
				return err
			}
			if output.Format != "table" || output.Template != "" {
				return nil
			}
			fmt.Fprintln(run.App.Writer)
			return terminal.List(run.App.Writer, output, report.Sizes, edgeSizeColumns)
		},
	})
}

// showPercent returns functions that update and erase a line of progress.
func showPercent(w io.Writer) (update func(done float64), erase func()) {
	shown := -1
	return func(done float64) {
		if percent := int(100 * done); percent != shown {
			shown = percent
			fmt.Fprintf(w, "\rSimulating: %d %%", percent)
		}
	}, func() { fmt.Fprint(w, "\r\x1b[K") }
}

var edgeSimulationColumns = terminal.Columns(
	"members, simulated, use, possible use, requests, placed at once, placed in the end, no room anywhere, scarce room, missed room, "+
		"messages, upkeep, entries, time, memory",
	map[string]func(simulation.EdgeReport) string{
		"simulated": func(r simulation.EdgeReport) string {
			return fmt.Sprintf("%s, after a warm-up of %s",
				time.Duration(r.DurationSeconds)*time.Second, time.Duration(r.WarmUpSeconds)*time.Second)
		},
		"use": func(r simulation.EdgeReport) string {
			if r.MemoryUsePercent == 0 {
				return fmt.Sprintf("%.1f %% of the CPUs; memory is not counted", r.CPUUsePercent)
			}
			return fmt.Sprintf("%.1f %% of the CPUs, %.1f %% of the memory", r.CPUUsePercent, r.MemoryUsePercent)
		},
		"possible use": func(r simulation.EdgeReport) string {
			return fmt.Sprintf("at most %.0f %%, for any scheduler", r.MaxUsePercent)
		},
		"placed at once": func(r simulation.EdgeReport) string {
			return fmt.Sprintf("%.1f %% (first half %.1f %%, second half %.1f %%)", r.AtOncePercent, r.HalvesAtOncePercent[0], r.HalvesAtOncePercent[1])
		},
		"placed in the end": func(r simulation.EdgeReport) string { return fmt.Sprintf("%.1f %%", r.PlacedPercent) },
		"no room anywhere":  func(r simulation.EdgeReport) string { return fmt.Sprintf("%.1f %%", r.NoRoomPercent) },
		"scarce room":       func(r simulation.EdgeReport) string { return fmt.Sprintf("%.1f %%", r.ScarcePercent) },
		"missed room":       func(r simulation.EdgeReport) string { return fmt.Sprintf("%.1f %%", r.MissedPercent) },
		"messages":          func(r simulation.EdgeReport) string { return fmt.Sprintf("%.2f per deployment", r.Messages) },
		"upkeep": func(r simulation.EdgeReport) string {
			return fmt.Sprintf("%.3f messages and %.0f bytes per member and second", r.UpkeepMessages, r.UpkeepBytes)
		},
		"entries": func(r simulation.EdgeReport) string {
			return fmt.Sprintf("%.1f %% stale, %.2f %% of dead members; %.0f s old on average", r.StaleEntriesPercent, r.DeadEntriesPercent, r.EntryAgeSeconds)
		},
		"time":   func(r simulation.EdgeReport) string { return fmt.Sprintf("%.1f s, with %.1f s of CPU", r.Total, r.CPU) },
		"memory": func(r simulation.EdgeReport) string { return fmt.Sprintf("%d MiB at most", r.PeakMiB) },
	})

var edgeSizeColumns = terminal.Columns("cpus, memory, cpu class, requests, at once, in the end, no room, scarce, missed, messages",
	map[string]func(simulation.EdgeSize) string{
		"memory": func(s simulation.EdgeSize) string {
			if s.MemoryMiB == 0 {
				return "-"
			}
			return fmt.Sprintf("%d MiB", s.MemoryMiB)
		},
		"at once":    func(s simulation.EdgeSize) string { return fmt.Sprintf("%.1f %%", s.AtOncePercent) },
		"in the end": func(s simulation.EdgeSize) string { return fmt.Sprintf("%.1f %%", s.PlacedPercent) },
		"no room":    func(s simulation.EdgeSize) string { return fmt.Sprintf("%.1f %%", s.NoRoomPercent) },
		"scarce":     func(s simulation.EdgeSize) string { return fmt.Sprintf("%.1f %%", s.ScarcePercent) },
		"missed":     func(s simulation.EdgeSize) string { return fmt.Sprintf("%.1f %%", s.MissedPercent) },
		"messages":   func(s simulation.EdgeSize) string { return fmt.Sprintf("%.1f", s.Messages) },
	})
