package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/agent"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// agentStatus is a row of `ccloudvm agent`.
type agentStatus struct {
	Name   string `json:"name"` // of the VM
	Agent  string `json:"agent"`
	Dir    string `json:"dir"`
	Branch string `json:"branch"`
	// State is starting, running, ended, interrupted or "not started" in a running VM, and else the
	// VM's state.
	State    string `json:"state"`
	ExitCode *int   `json:"exit_code"`
	// Commits are those of the result that Branch lacks. Until the work is fetched, they are those
	// of the guest, which are unknown unless its VM runs.
	Commits *int     `json:"commits"`
	Refused []string `json:"refused"`
}

var agentColumns = []terminal.Column[agentStatus]{
	{Title: "name", Value: func(s agentStatus) string { return s.Name }},
	{Title: "agent", Value: func(s agentStatus) string { return s.Agent }},
	{Title: "branch", Value: func(s agentStatus) string { return cmp.Or(s.Branch, "(detached)") }},
	{Title: "state", Value: func(s agentStatus) string {
		if s.ExitCode != nil && *s.ExitCode != 0 {
			return fmt.Sprintf("%s (%d)", s.State, *s.ExitCode)
		}
		return s.State
	}},
	{Title: "commits", Value: func(s agentStatus) string {
		if s.Commits == nil {
			return ""
		}
		return fmt.Sprint(*s.Commits)
	}},
	{Title: "refused", Value: func(s agentStatus) string { return strings.Join(s.Refused, ", ") }},
}

// agentRecords returns the readable records of all agents' VMs.
func agentRecords(m *instance.Manager) (all []*state.Record, err error) {
	names, err := m.Layout.Names()
	for _, name := range names {
		if r, err := m.Record(name); err == nil && r.Agent() != nil {
			all = append(all, r)
		}
	}
	return all, err
}

func (c *command) listAgents(run *cli.Context, m *instance.Manager) error {
	known := strings.Join(agent.Names(agentsDir(m)), ", ")
	if slices.ContainsFunc(run.LocalFlagNames(), func(flag string) bool { return !slices.Contains([]string{"o", "output", "f", "template"}, flag) }) {
		return terminal.Usage("name the agent to start: %s", known)
	}
	all, err := agentRecords(m)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		c.say("There are no agents. In a git checkout, start one with `ccloudvm agent NAME`: %s.", known)
	}
	list := make([]agentStatus, len(all))
	var group sync.WaitGroup
	for i, r := range all {
		group.Go(func() { list[i] = statusOfAgent(run.Context, m, r) })
	}
	group.Wait()
	return terminal.List(c.streams.Out, c.output, list, agentColumns)
}

func statusOfAgent(ctx context.Context, m *instance.Manager, r *state.Record) agentStatus {
	a := r.Agent()
	s := agentStatus{Name: r.Name, Agent: a.Name, Dir: a.Dir, Branch: a.Branch, State: string(ccloudvm.StateUnresponsive)}
	s.Refused = m.Layout.EgressLog(r.Name).Refused(a.Started)
	ctx, cancel := context.WithTimeout(ctx, 3*probeLimit)
	defer cancel()
	unmerged := r.Copy.Unmerged(ctx, cmp.Or(a.Branch, "HEAD"))
	if !a.Unreported {
		s.Commits = &unmerged
	}
	i, err := m.Get(ctx, r.Name)
	if err != nil {
		return s
	}
	if i.State != ccloudvm.StateRunning || !r.Complete {
		if s.State = string(i.State); i.State == ccloudvm.StateRunning {
			s.State = "not started"
		}
		return s
	}
	if run, _ := m.Layout.Run(r.Name); !run.Woken && run.Accepted.IsZero() {
		s.State = "starting"
		return s
	}
	g, err := m.Enter(ctx, r.Name)
	if err != nil {
		return s
	}
	defer g.Close()
	switch now, err := g.AgentState(ctx); {
	case err != nil:
		return s
	case now.Running:
		s.State = "running"
	case now.Exit != nil:
		s.State, s.ExitCode = "ended", &now.Exit.Code
	case a.Started.IsZero():
		s.State = "not started"
	default:
		s.State = "interrupted"
	}
	if !a.Unreported {
		return s
	}
	if commits, err := r.Copy.Commits(ctx, g); err == nil {
		s.Commits = new(max(commits, unmerged))
	}
	return s
}
