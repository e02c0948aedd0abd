package nouns

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// MaxExplainedInstances bounds the instances in the explanation of a service.
const MaxExplainedInstances = 10

// MaxLastLine bounds a quoted log line, in bytes.
const MaxLastLine = 300

const lastLineWait = 3 * time.Second

// ServiceExplanation is the output of `ciao explain service`.
type ServiceExplanation struct {
	Service   api.Service               `json:"service"`
	Unready   int                       `json:"unready"`
	Instances []api.InstanceExplanation `json:"instances"` // the first of those that are not ready
	// Dependencies explain the services that it waits for, and the one that blocks them.
	Dependencies []ServiceExplanation `json:"dependencies,omitempty"`
}

// ExplainService explains a service and its dependencies.
func ExplainService(ctx context.Context, c *client.Client, ref string) (ServiceExplanation, error) {
	e, err := explainService(ctx, c, ref)
	if err == nil {
		err = e.addDependencies(ctx, c)
	}
	return e, err
}

func explainService(ctx context.Context, c *client.Client, ref string) (e ServiceExplanation, err error) {
	if e.Service, err = c.Service(ctx, ref); err != nil {
		return e, err
	}
	all, err := c.Instances(ctx, client.InstanceFilter{Service: e.Service.ID})
	e.Instances = []api.InstanceExplanation{}
	for _, i := range all {
		if !NotReady(i) {
			continue
		}
		if e.Unready++; e.Unready <= MaxExplainedInstances {
			one, err := c.ExplainInstance(ctx, i.ID)
			if err != nil || !NotReady(one.Instance) { // it has just gone, or become ready
				one = api.InstanceExplanation{Instance: i}
			}
			e.Instances = append(e.Instances, one)
		}
	}
	return e, err
}

func (e *ServiceExplanation) addDependencies(ctx context.Context, c *client.Client) error {
	var names []string
	if e.Service.Blocked() {
		names = append(names, e.Service.Failure.Service)
	}
	for _, d := range e.Service.WaitsFor {
		names = append(names, d.Service)
	}
	for _, name := range terminal.Unique(names) {
		switch one, err := explainService(ctx, c, name); {
		case err == nil:
			e.Dependencies = append(e.Dependencies, one)
		case !errors.Is(err, cluster.ErrNotFound): // the reason names a missing one
			return err
		}
	}
	return nil
}

// Lines returns the explanation as text, with the last log line of each instance.
func (e ServiceExplanation) Lines(ctx context.Context, c *client.Client) []string {
	v := e.Service
	lines := []string{strings.TrimSuffix(fmt.Sprintf("%s is %s, with %d of %d instances ready: %s", v.Name, v.State, v.Ready, v.Count, v.Reason), ": ")}
	last := make([]string, len(e.Instances))
	var reading errgroup.Group
	reading.SetLimit(4)
	for k, one := range e.Instances {
		reading.Go(func() error { last[k] = LastLogLine(ctx, c, one.Instance); return nil })
	}
	_ = reading.Wait()
	for k, one := range e.Instances {
		lines = append(append(lines, ""), ReadinessLines(one, last[k])...)
		if one.Instance.Node == "" {
			lines = append(lines, PresentLines(one)...)
		}
	}
	if more := e.Unready - len(e.Instances); more > 0 {
		lines = append(lines, "", fmt.Sprintf("%d more are not ready; `ciao list instances` shows why", more))
	}
	if f := v.LastFailure; f != nil && f.Log != "" {
		lines = append(lines, "", fmt.Sprintf("Revision %d failed %s ago. The log of %s ended with:", f.Revision, Age(f.Time), f.Instance))
		for line := range strings.Lines(f.Log) {
			lines = append(lines, "  "+strings.TrimRight(line, "\r\n"))
		}
	}
	for _, dependency := range e.Dependencies {
		lines = append(append(lines, ""), dependency.Lines(ctx, c)...)
	}
	return lines
}

// LastLogLine returns the last line that an instance that is not ready has printed. It is empty if
// the caller may not read logs, or the node does not answer.
func LastLogLine(ctx context.Context, c *client.Client, i api.Instance) string {
	if !NotReady(i) || i.Node == "" || i.State == cluster.Missing {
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
		case len(l.text) < MaxLastLine:
			l.text = append(l.text, b)
		}
	}
	return len(p), nil
}
