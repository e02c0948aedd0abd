package cli

// This file has the command `ccloudvm agent`, and the order of its steps.

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/agent"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/ccloudvm/settings"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// agentJob is one use of `ccloudvm agent` that names an agent or its VM.
type agentJob struct {
	*command
	flags         machine
	o             project.Options
	trust, detach bool
	count         int
	from, part    string
	env           []string

	m       *instance.Manager
	kind    *agent.Agent
	project *project.Project // nil if the VM is for another directory or branch
	branch  string
	start   guestos.AgentStart
	unlock  func() // lets other commands start this agent; it can be called again
}

func (c *command) agent() *cli.Command {
	j := &agentJob{command: c}
	return c.output.For(&cli.Command{
		Name: "agent", Aliases: []string{"agents"}, ArgsUsage: "[AGENT] [PROMPT…]", Usage: "Run a coding agent in a VM of this branch, or list the agents", Category: projects,
		UsageText: `  ccloudvm agent claude                   # or codex, gemini, opencode; again to attach
  ccloudvm agent codex -- 'Fix the test'  # or the agent's own flags: -- --model M [-- PROMPT]
  ccloudvm agent                          # lists them; AGENT can be the name of such a VM`,
		Description: `The VM is a sandbox with the project's tools and a copy of the checkout. The agent uses the key in
its usual variable without seeing it, and outlives the terminal. Its work returns as a branch.`,
		BashComplete: c.completeAgent,
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "detach", Aliases: []string{"d"}, Destination: &j.detach, Usage: "start the agent, and return"},
			&cli.IntFlag{Name: "count", Value: 1, Destination: &j.count, Usage: "start this `NUMBER` of agents, each in a new VM"},
			&cli.StringFlag{Name: "name", Destination: &j.o.Request.Name, Usage: "use a separate VM with this `NAME`, instead of the branch's"},
			&cli.StringFlag{Name: "machine", Destination: &j.part, Usage: "`NAME` of one of the project's machines"},
			trustFlag(&j.trust), envFlag(&j.env),
		}, j.flags.sandboxFlags(), j.flags.sizeFlags(), []cli.Flag{j.flags.diskFlag()}, sourceFlags(&j.o.Request, &j.from), []cli.Flag{j.flags.timeoutFlag()}),
		Action: c.with(func(run *cli.Context, m *instance.Manager) (err error) {
			if run.NArg() == 0 {
				return c.listAgents(run, m)
			}
			j.m = m
			if j.o.Request.Overrides, err = j.flags.overrides(run, m.Caller); err != nil {
				return err
			}
			if j.o.Env, err = variables(j.env); err != nil {
				return err
			}
			if err := cmp.Or(checkCount(j.count), chooseSources(&j.o.Request, j.from)); err != nil {
				return err
			}
			ctx, cancel := j.flags.limit(run.Context)
			defer cancel()
			return j.run(ctx, run.Args().First(), run.Args().Tail())
		}),
	})
}

// agentsDir has the user's own agent files.
func agentsDir(m *instance.Manager) string {
	return filepath.Join(filepath.Dir(settings.Path(m.Caller.Getenv, m.Caller.Home)), "agents")
}

func (c *command) completeAgent(run *cli.Context) {
	c.complete(run, func(m *instance.Manager) []string {
		names := agent.Names(agentsDir(m))
		all, _ := agentRecords(m)
		for _, r := range all {
			names = append(names, r.Name)
		}
		return names
	})
}

func (j *agentJob) run(ctx context.Context, word string, words []string) error {
	j.attend(ctx, j.m, &j.o, j.trust)
	j.o.Show, j.unlock = j.showIfSlow, func() {}
	defer func() { j.unlock() }()
	r, err := j.choose(ctx, word)
	if err != nil {
		return err
	}
	if r != nil && r.Complete {
		if done, err := j.rejoin(ctx, r, len(words) > 0); done || err != nil {
			return err
		}
	}
	argv, isPrompt := j.kind.Command(words)
	unattended := !terminal.Attended(j.streams) && !j.detach && j.count == 1
	if unattended && len(words) == 0 {
		return terminal.Usage("without a terminal, %s needs a prompt, as in: ccloudvm agent %s -- 'Fix the failing test'", j.kind.Title, word)
	}
	j.start = guestos.AgentStart{Name: j.kind.Name, Prepare: j.kind.Prepare(), Argv: argv, Headless: isPrompt || unattended}
	request, err := j.request(r)
	if err != nil {
		return err
	}
	var names []string
	if j.count > 1 {
		if names, err = j.namesOfSeveral(); err != nil {
			return err
		}
		j.o.Request.Name = names[0]
	}
	input := j.readPiped()
	vm, err := j.bringUp(ctx, r, request)
	if err == nil {
		j.start.Input, err = input(ctx)
	}
	if err != nil {
		return err
	}
	if j.count > 1 {
		return j.startSeveral(ctx, vm, names[1:])
	}
	if r, err = j.launch(ctx, vm.Name); err != nil {
		return err
	}
	j.sayLimits(r)
	return j.join(ctx, r, j.urls(ctx, r, vm))
}
