// Package logview has the flags and the output that `ciao logs` and `ciao compose logs` share.
package logview

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Request has the flags that `ciao logs` and `ciao compose logs` share.
type Request struct {
	logmerge.Options
	cursorFile string
}

// Flags returns the flags that set a request.
func Flags(logs *Request) []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Destination: &logs.Follow, Usage: "keep printing new output until they exit, or until Ctrl-C"},
		&cli.IntFlag{Name: "tail", Aliases: []string{"n"}, Value: -1, Destination: &logs.Tail, Usage: "only the last `LINES` of each instance, or all"},
		&cli.StringFlag{Name: "since", Usage: "only lines since this `TIME`: 10m, 2d, 2026-01-31T08:00:00Z", Action: func(_ *cli.Context, text string) (err error) {
			logs.Since, err = ParseTime("since", text, time.Now())
			return err
		}},
		&cli.BoolFlag{Name: "timestamps", Aliases: []string{"t"}, Destination: &logs.Timestamps, Usage: "begin each line with its time in UTC"},
		&cli.BoolFlag{Name: "previous", Destination: &logs.Previous, Usage: "include instances that were replaced or deleted in the last day"},
		&cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "text", Usage: "`FORMAT` of each line: text or json", Action: func(_ *cli.Context, format string) error {
			if logs.JSON = format == "json"; !logs.JSON && format != "text" {
				return terminal.Usage("--output %q is not a format of logs; use text or json", format)
			}
			return nil
		}},
		&cli.StringFlag{Name: "cursor-file", TakesFile: true, Usage: "continue where this `FILE` says, and keep it up to date", Action: func(_ *cli.Context, name string) error {
			if logs.cursorFile, logs.Previous = name, true; name == "" {
				return terminal.Usage("--cursor-file is empty; name a file")
			}
			return nil
		}},
	}
}

// End silences the Ctrl-C that ends --follow.
func End(logs client.Logs, err error) error {
	if logs.Follow && errors.Is(err, context.Canceled) {
		return terminal.Silent(err)
	}
	return err
}

// ParseTime reads the value of a flag: a duration before now, or a time. A time without a zone is
// in the zone of now.
func ParseTime(flag, text string, now time.Time) (time.Time, error) {
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	if number, found := strings.CutSuffix(text, "d"); found {
		if days, err := strconv.ParseUint(number, 10, 16); err == nil {
			return now.Add(-time.Duration(days) * 24 * time.Hour), nil
		}
	}
	// Shorter numbers are more likely durations without a unit than Unix times.
	if seconds, err := strconv.ParseUint(text, 10, 33); err == nil && len(text) == 10 {
		return time.Unix(int64(seconds), 0), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), now.Location()); err == nil {
			return at, nil
		}
	}
	return time.Time{}, terminal.Usage("--%s %q is neither a duration, such as 10m, nor a time, such as 2026-01-31T08:00:00Z", flag, text)
}

// Merge prints the logs of the sources in order of time.
func Merge(ctx context.Context, c *client.Client, sources []logmerge.Source, logs logmerge.Options, streams terminal.Streams) error {
	logs.Out, logs.Warn = streams.Out, func(text string) { display.Tell(streams.Err, "warning: %s", terminal.Printable(text)) }
	return logmerge.Print(ctx, c, sources, logs)
}
