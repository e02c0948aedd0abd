package composecmd

import (
	"encoding/json"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/terminal"
)

func version() *cli.Command {
	var short bool
	var format string
	return &cli.Command{
		Name: "version", Usage: "Print the version of ciao", UsageText: "  ciao compose version --short",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "short", Destination: &short, Usage: "print only the number"},
			&cli.StringFlag{Name: "format", Aliases: []string{"f"}, Value: "pretty", Destination: &format, Usage: "output `FORMAT`: pretty or json"},
		},
		Action: func(run *cli.Context) error {
			switch {
			case format != "pretty" && format != "json":
				return terminal.Usage("--format %q: write pretty or json", format)
			case short:
				return printLines(terminal.StreamsOf(run), []string{run.App.Version})
			case format == "json":
				return json.NewEncoder(run.App.Writer).Encode(map[string]string{"version": run.App.Version})
			}
			return printLines(terminal.StreamsOf(run), []string{run.App.Name + " version " + run.App.Version})
		},
	}
}
