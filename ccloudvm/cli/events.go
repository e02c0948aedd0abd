package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// change is one of an instance's state.
type change struct {
	Time   time.Time      `json:"time"`
	Name   string         `json:"name"`
	State  ccloudvm.State `json:"state"` // deleted, when it is gone
	Reason string         `json:"reason,omitempty"`
}

const (
	deleted   ccloudvm.State = "deleted"
	lookEvery                = 500 * time.Millisecond
)

func (c *command) events() *cli.Command {
	var asJSON bool
	return &cli.Command{
		Name: "events", ArgsUsage: "[NAME…]", Usage: "Print the states of instances and each change, until interrupted", Category: telling,
		UsageText: "  ccloudvm events --json", BashComplete: c.completeInstance,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "json", Destination: &asJSON, Usage: "print one JSON object per line"}},
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			known := map[string]change{}
			for {
				list, err := m.List(run.Context)
				if err != nil {
					return err
				}
				for _, e := range changes(known, list, run.Args().Slice(), time.Now()) {
					if asJSON {
						err = json.NewEncoder(c.streams.Out).Encode(e)
					} else {
						_, err = fmt.Fprintf(c.streams.Out, "%s  %s  %s  %s\n", e.Time.Format(time.TimeOnly), e.Name, e.State, e.Reason)
					}
					if err != nil {
						return err
					}
				}
				select {
				case <-run.Context.Done():
					return terminal.Silent(run.Context.Err())
				case <-time.After(lookEvery):
				}
			}
		}),
	}
}

// changes are those between what was known of instances and what there is now, which is then known.
// With names, others do not count.
func changes(known map[string]change, list []ccloudvm.Instance, names []string, now time.Time) (news []change) {
	here := map[string]bool{}
	for _, i := range list {
		here[i.Name] = true
		was, is := known[i.Name], change{now, i.Name, i.State, i.Reason}
		if len(names) > 0 && !slices.Contains(names, i.Name) || was.State == is.State && was.Reason == is.Reason {
			continue
		}
		known[i.Name] = is
		news = append(news, is)
	}
	for name := range known {
		if !here[name] {
			delete(known, name)
			news = append(news, change{Time: now, Name: name, State: deleted})
		}
	}
	return news
}
