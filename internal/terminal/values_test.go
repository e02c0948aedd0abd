package terminal

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestValuesAsPeopleMeanThem(t *testing.T) {
	for typed, want := range map[string]string{
		"--count 010": "10 0s", "--count=08": "8 0s", "--count -01": "-1 0s", "--count 00": "0 0s", "--count 100": "100 0s",
		"--time 7d": "0 168h0m0s", "--time 1d12h": "0 36h0m0s", "--time 90m": "0 1h30m0s",
		"--time 1day": "", "--time 1,5d": "",
	} {
		got := ""
		app := &cli.App{
			Name: "tool", Flags: []cli.Flag{&cli.IntFlag{Name: "count"}, &cli.DurationFlag{Name: "time"}},
			Action: func(c *cli.Context) error {
				got = fmt.Sprint(c.Int("count"), " ", c.Duration("time"))
				return nil
			},
		}
		Run(t.Context(), app, strings.Fields(typed), Streams{Out: io.Discard, Err: io.Discard}, func(error) int { return 1 })
		if got != want {
			t.Errorf("%s is read as %q, want %q", typed, got, want)
		}
	}
}
