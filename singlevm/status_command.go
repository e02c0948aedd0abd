package singlevm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *commands) status() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "status", Usage: "Show the state of the daemons", UsageText: "  singlevm status",
		Action: c.harness(func(run *cli.Context, s *Setup) error {
			daemons, err := s.Status(run.Context)
			if err != nil {
				return err
			}
			if err := terminal.List(c.streams.Out, c.output, s.noted(run.Context, daemons), statusColumns); err != nil {
				return err
			}
			if allDown(daemons) {
				return fmt.Errorf("%w: the cluster is down; `%s` starts it again, with its data", cluster.ErrUnavailable, s.layout.startCommand())
			}
			if note := s.outdatedNote(); note != "" {
				fmt.Fprintln(c.streams.Err, "note:", note)
			}
			if i := slices.IndexFunc(daemons, func(d supervise.Status) bool { return !d.Running }); i >= 0 {
				return fmt.Errorf("%w: %s is down; `%s` may say why", cluster.ErrUnavailable, daemons[i].Name, s.layout.command("logs %s", daemons[i].Name))
			}
			return nil
		}),
	})
}

// outdatedNote says how to update daemons that run an older build. It is empty if none does.
func (s *Setup) outdatedNote() string {
	if !slices.ContainsFunc(daemonPrograms, func(name string) bool { return isSuperseded(s.layout.program(name), s.program(name)) }) {
		return ""
	}
	return fmt.Sprintf("the daemons are older than the binaries in %s; `%s` updates them", s.config.Programs, s.layout.command("setup"))
}

func allDown(daemons []supervise.Status) bool {
	return !slices.ContainsFunc(daemons, func(d supervise.Status) bool { return d.Running })
}

// daemonStatus is how a daemon is, with what is worth knowing of it though nothing is wrong.
type daemonStatus struct {
	supervise.Status
	Note string `json:"note,omitempty"`
}

// statusColumns show how daemons are.
var statusColumns = []terminal.Column[daemonStatus]{
	{Title: "daemon", Value: func(s daemonStatus) string { return s.Name }},
	{Title: "state", Value: func(s daemonStatus) string {
		if s.Running {
			return "running"
		}
		return "down"
	}},
	{Title: "pid", Value: func(s daemonStatus) string {
		if s.PID == 0 {
			return ""
		}
		return fmt.Sprint(s.PID)
	}},
	{Title: "restarts", Value: func(s daemonStatus) string { return fmt.Sprint(s.Restarts) }},
	{Title: "finding", Value: func(s daemonStatus) string { return cmp.Or(s.Problem, s.Note) }},
}

// noted adds to the launchers how they run virtual machines, to the controller that its disk is
// full, and to the ingress whether it serves.
func (s *Setup) noted(ctx context.Context, daemons []supervise.Status) []daemonStatus {
	accelerator, _, _ := strings.Cut(s.known(ctx), ":") // doctor says why
	list := make([]daemonStatus, len(daemons))
	for i, daemon := range daemons {
		list[i].Status = daemon
		switch {
		case strings.HasPrefix(daemon.Name, "launcher"):
			list[i].Note = accelerator
		case strings.HasPrefix(daemon.Name, "controller"):
			list[i].Note = s.full()
		case daemon.Name == ingressDaemon:
			list[i].Note = s.ingressNote(ctx)
		}
	}
	return list
}

// Status says how the daemons are.
func (s *Setup) Status(ctx context.Context) ([]supervise.Status, error) {
	daemons, err := s.supervisor.Status(ctx)
	if err == nil && len(daemons) == 0 {
		err = noCluster{s.layout}
	}
	return daemons, err
}
