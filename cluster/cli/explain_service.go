package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const (
	maxExplainedInstances = 10 // of one service
	lastLineWait          = 3 * time.Second
	maxLastLine           = 300 // bytes
)

// serviceExplanation is the output of `ciao explain service`.
type serviceExplanation struct {
	Service   api.Service               `json:"service"`
	Unready   int                       `json:"unready"`
	Instances []api.InstanceExplanation `json:"instances"` // the first of those that are not ready
	// Dependencies explain the services that it waits for, and the one that blocks them.
	Dependencies []serviceExplanation `json:"dependencies,omitempty"`
}

func (s *session) explainService() *cli.Command {
	return s.output.For(&cli.Command{
		Name:         "service",
		ArgsUsage:    "SERVICE",
		Usage:        "Explain why instances of a service are not ready",
		UsageText:    "  ciao explain service web",
		Description:  fmt.Sprintf("Explains up to %d instances, each with its last log line if you may read logs.\nIt also explains the services that this one waits for.", maxExplainedInstances),
		BashComplete: s.complete(services),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			e, err := explainService(ctx, c, args[0])
			if err == nil {
				err = e.addDependencies(ctx, c)
			}
			switch {
			case err != nil:
				return services.hint(ctx, c, args[0], err)
			case !s.wantsText():
				return terminal.Show(streams.Out, s.output, e, nil)
			}
			return s.writeLines(ctx, streams.Out, e.lines(ctx, c))
		}),
	})
}

func explainService(ctx context.Context, c *client.Client, ref string) (e serviceExplanation, err error) {
	if e.Service, err = c.Service(ctx, ref); err != nil {
		return e, err
	}
	all, err := c.Instances(ctx, client.InstanceFilter{Service: e.Service.ID})
	e.Instances = []api.InstanceExplanation{}
	for _, i := range all {
		if !nouns.NotReady(i) {
			continue
		}
		if e.Unready++; e.Unready <= maxExplainedInstances {
			one, err := c.ExplainInstance(ctx, i.ID)
			if err != nil || !nouns.NotReady(one.Instance) { // it has just gone, or become ready
				one = api.InstanceExplanation{Instance: i}
			}
			e.Instances = append(e.Instances, one)
		}
	}
	return e, err
}

func (e *serviceExplanation) addDependencies(ctx context.Context, c *client.Client) error {
	var names []string
	if e.Service.Blocked() {
		names = append(names, e.Service.Failure.Service)
	}
	for _, d := range e.Service.WaitsFor {
		names = append(names, d.Service)
	}
	for _, name := range unique(names) {
		switch one, err := explainService(ctx, c, name); {
		case err == nil:
			e.Dependencies = append(e.Dependencies, one)
		case !errors.Is(err, cluster.ErrNotFound): // the reason names a missing one
			return err
		}
	}
	return nil
}

func (e serviceExplanation) lines(ctx context.Context, c *client.Client) []string {
	v := e.Service
	lines := []string{strings.TrimSuffix(fmt.Sprintf("%s is %s, with %d of %d instances ready: %s", v.Name, v.State, v.Ready, v.Count, v.Reason), ": ")}
	last := make([]string, len(e.Instances))
	var reading errgroup.Group
	reading.SetLimit(4)
	for k, one := range e.Instances {
		reading.Go(func() error { last[k] = lastLogLine(ctx, c, one.Instance); return nil })
	}
	_ = reading.Wait()
	for k, one := range e.Instances {
		lines = append(append(lines, ""), nouns.ReadinessLines(one, last[k])...)
		if one.Instance.Node == "" {
			lines = append(lines, nouns.PresentLines(one)...)
		}
	}
	if more := e.Unready - len(e.Instances); more > 0 {
		lines = append(lines, "", fmt.Sprintf("%d more are not ready; `ciao list instances` shows why", more))
	}
	if f := v.LastFailure; f != nil && f.Log != "" {
		lines = append(lines, "", fmt.Sprintf("Revision %d failed %s ago. The log of %s ended with:", f.Revision, nouns.Age(f.Time), f.Instance))
		for line := range strings.Lines(f.Log) {
			lines = append(lines, "  "+strings.TrimRight(line, "\r\n"))
		}
	}
	for _, dependency := range e.Dependencies {
		lines = append(append(lines, ""), dependency.lines(ctx, c)...)
	}
	return lines
}

// lastLogLine returns the last line that an instance that is not ready has printed. It is empty if
// the caller may not read logs, or the node does not answer.
func lastLogLine(ctx context.Context, c *client.Client, i api.Instance) string {
	if !nouns.NotReady(i) || i.Node == "" || i.State == cluster.Missing {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, lastLineWait)
	defer cancel()
	var line lastLine
	if c.Logs(ctx, i.ID, client.Logs{Tail: 5}, &line) != nil {
		return ""
	}
	return strings.TrimSpace(strings.ToValidUTF8(string(line.text), ""))
}

// lastLine keeps the beginning of the last line that is not blank.
type lastLine struct {
	text  []byte
	ended bool
}

func (l *lastLine) Write(p []byte) (int, error) {
	for _, b := range p {
		switch {
		case b == '\n', b == '\r':
			l.ended = true
		case l.ended && (b == ' ' || b == '\t'):
		case l.ended:
			l.text, l.ended = append(l.text[:0], b), false
		case len(l.text) < maxLastLine:
			l.text = append(l.text, b)
		}
	}
	return len(p), nil
}
