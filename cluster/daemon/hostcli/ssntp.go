//go:build linux && !clientonly

package hostcli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/daemon"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// SSNTP looks at the protocol of the daemons, on the machine of the scheduler.
func (Commands) SSNTP(output *terminal.Output) *cli.Command {
	var file string
	return &cli.Command{
		Name: "ssntp", Usage: "Inspect the protocol between the daemons", UsageText: "  ciao ssntp tap", Flags: []cli.Flag{host.ConfigFlag(&file)},
		Subcommands: []*cli.Command{output.For(&cli.Command{
			Name: "tap", Usage: "Show the frames that pass through the scheduler on this machine, until Ctrl-C", UsageText: "  ciao ssntp tap -o json",
			Action: func(run *cli.Context) error {
				cluster, err := loadCluster(file)
				if err != nil {
					return err
				}
				stream := terminal.NewStream(run.App.Writer, *output, tapColumns)
				for record, err := range daemon.Tap(run.Context, cluster.Scheduler) {
					if err != nil {
						return err
					}
					if record.Missed > 0 {
						fmt.Fprintf(run.App.ErrWriter, "%s came too fast and are not shown\n", english.Plural(record.Missed, "frame", ""))
					}
					if err := stream.Write(record); err != nil {
						return err
					}
				}
				return terminal.Silent(context.Canceled) // Ctrl-C is how it ends
			},
		})},
	}
}

var tapColumns = terminal.Columns("time, from, roles, to, operand, bytes", map[string]func(daemon.TapRecord) string{
	"time": func(r daemon.TapRecord) string { return r.Time.Local().Format("15:04:05.000000") },
	"to":   func(r daemon.TapRecord) string { return cmp.Or(r.To, "all") },
})
