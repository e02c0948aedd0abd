package cli

// This file chooses an agent's VM, and starts the agent in it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/agent"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/ccloudvm/settings"
	"github.com/ciaocloud/ciao/ccloudvm/state"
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

// choose sets the agent and the project, and returns the VM if it exists.
func (j *agentJob) choose(ctx context.Context, word string) (r *state.Record, err error) {
	name := &j.o.Request.Name
	if vm, absent := j.m.Record(word); absent == nil && vm.Agent() != nil && !slices.Contains(agent.Names(agentsDir(j.m)), word) {
		if *name != "" || j.count > 1 {
			return nil, terminal.Usage("%s is a VM: with --name or --count, write the agent instead, such as %s", word, vm.Agent().Name)
		}
		word, *name = vm.Agent().Name, word
	}
	if strings.ContainsAny(word, " \t\n") {
		return nil, terminal.Usage("name the agent before the prompt: %s", strings.Join(agent.Names(agentsDir(j.m)), ", "))
	}
	if j.kind, err = agent.Load(agentsDir(j.m), word); err != nil {
		return nil, err
	}
	if *name != "" && j.count == 1 {
		if r, _ = j.m.Record(*name); r != nil && r.Agent() == nil {
			return nil, &ccloudvm.Error{Class: ccloudvm.ErrExists, Text: *name + " is not the VM of an agent: choose another --name"}
		}
	}
	j.project, err = project.FindOrDetect(j.m)
	if j.project != nil {
		if err := j.project.FollowAgents(ctx); err != nil {
			return nil, err
		}
		j.branch, err = j.project.Branch(ctx)
	} else if err == nil {
		err = terminal.Usage("an agent needs a git checkout that its work can return to: change to one, or run `git init`")
	}
	switch {
	case r != nil && (err != nil || j.project.AgentVM(j.branch, *name) == nil):
		if j.project = nil; !r.Complete {
			return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is not set up yet: on the branch %q, continue with %s", r.Name, r.Agent().Branch, r.ResumeCommand())}
		}
		return r, nil
	case err != nil:
		return nil, err
	}
	lock, err := j.project.LockAgent(ctx, j.branch, j.o)
	if err != nil {
		return nil, err
	}
	if j.unlock = func() { lock.Close() }; j.count > 1 {
		return nil, nil
	}
	return j.project.AgentVM(j.branch, *name), nil
}

// namesOfSeveral returns unused names for the VMs of --count, numbered from --name or the branch.
func (j *agentJob) namesOfSeveral() (names []string, err error) {
	taken, err := j.m.Layout.Names()
	if err != nil {
		return nil, err
	}
	base, err := state.ChooseName(j.o.Request.Name, state.Agent{Dir: j.project.Dir, Branch: j.branch}.Namesake()+"-try", nil)
	for n := 1; len(names) < j.count; n++ {
		if name := fmt.Sprint(base, "-", n); !slices.Contains(taken, name) {
			names = append(names, name)
		}
	}
	return names, err
}

// rejoin attaches to a running agent, or reports how the last one has ended. It returns false if
// another is to be started.
func (j *agentJob) rejoin(ctx context.Context, r *state.Record, hasWords bool) (done bool, err error) {
	a := r.Agent()
	if _, running := j.m.Layout.Process(r.Name); !running && !a.Unreported {
		return false, nil
	}
	if err := j.startVM(ctx, r.Name); err != nil {
		return true, err
	}
	now, err := agentState(ctx, j.m, r.Name)
	isNew := hasWords || a.Name != j.kind.Name
	switch flags := j.o.Request.Overrides; {
	case err != nil:
		return true, err
	case now.Running && isNew:
		return true, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
			"%s is still running in %s: attach with `ccloudvm agent %[2]s`, or start another VM beside it with --name NAME", a.Name, r.Name)}
	case now.Running:
		if len(flags.Egress)+len(flags.Allow)+len(flags.Secrets) > 0 {
			if _, err := j.m.Edit(ctx, r.Name, state.Overrides{Egress: flags.Egress, Allow: flags.Allow, Secrets: flags.Secrets}, instance.Removal{}); err != nil {
				return true, err
			}
		}
		return true, j.join(ctx, r, j.urls(ctx, r, project.VM{}))
	case !a.Unreported:
		return false, nil
	case !isNew && !j.detach:
		return true, j.show(ctx, r, nil)
	}
	return false, j.report(ctx, r, now)
}

// startVM makes a VM run, with its supervisor.
func (j *agentJob) startVM(ctx context.Context, name string) error {
	i, err := j.m.Get(ctx, name)
	if err != nil || i.State == ccloudvm.StateRunning {
		return err
	}
	return j.showIfSlow(func(report instance.Report) (ccloudvm.Instance, error) {
		if i.State == ccloudvm.StateStopped { // no agent runs in it, and the next one brings its key
			return j.m.StartToFetch(ctx, name, report)
		}
		return j.m.Start(ctx, name, state.Overrides{}, report)
	})
}

// request finds the agent's keys, and adds them to the options. r is its VM, or nil.
func (j *agentJob) request(r *state.Record) (req project.AgentRequest, err error) {
	own, err := j.m.Caller.Settings()
	if err != nil {
		return req, err
	}
	access, err := j.kind.Access(j.m.Caller.Getenv, func(name string) bool {
		return strings.TrimSpace(j.o.Env[name]+j.m.Caller.Getenv(name)+own.Secrets[name].Command) != ""
	})
	if err != nil {
		return req, err
	}
	req = project.AgentRequest{Hosts: access.Hosts, Machine: j.part, Agent: state.Agent{
		Name: j.kind.Name, Package: j.kind.Package, Branch: j.branch, Named: j.o.Request.Name != "" || j.count > 1,
	}}
	flags := &j.o.Request.Overrides
	list, had := flags.Egress, []string(nil)
	if r != nil {
		req.Named, list, had = r.Agent().Named, list.Or(r.Spec.VM.Egress), r.Agent().Keys
	}
	isBound := func(name string) bool {
		return slices.ContainsFunc(flags.Secrets, func(s egress.Secret) bool { return s.Name == name })
	}
	for _, s := range flags.Secrets {
		req.Hosts = append(req.Hosts, s.Hosts...)
	}
	for _, key := range access.Keys {
		if _, passed := j.o.Env[key.Variable]; passed || isBound(key.Variable) {
			continue
		}
		if slices.Contains(list, ccloudvm.EgressAny) {
			return req, terminal.Usage("only a sandbox keeps %s on this host: use --allow HOSTS instead of --egress any, or give the guest the key itself with --env %[1]s", key.Variable)
		}
		req.Keys, flags.Secrets = append(req.Keys, key.Variable), append(flags.Secrets, egress.Secret{Name: key.Variable, Hosts: key.Hosts})
	}
	for _, name := range had {
		if !isBound(name) { // every start of the VM would need it
			flags.Secrets = append(flags.Secrets, egress.Secret{Name: name})
		}
	}
	j.start.Env = map[string]string{}
	maps.Copy(j.start.Env, access.Env)
	maps.Copy(j.start.Env, j.o.Env)
	return req, checkNotPassed(j.o.Env, flags.Secrets)
}

// bringUp makes the VM run, with the agent installed. r is the VM, or nil if it is new.
func (j *agentJob) bringUp(ctx context.Context, r *state.Record, req project.AgentRequest) (vm project.VM, err error) {
	flags := j.o.Request.Overrides
	if r != nil && r.Complete && flags.MemMiB+flags.CPUs+flags.DiskGiB > 0 {
		return vm, terminal.Usage("%s already exists: change its size with `ccloudvm edit %[1]s`", r.Name)
	}
	if j.project != nil {
		vm, err = j.project.UpAgent(ctx, req, j.o)
		j.sayNotes(j.project.Notes())
	} else {
		vm, err = project.VM{Name: r.Name}, j.reequip(ctx, r, req)
	}
	if err != nil || r == nil {
		return vm, err
	}
	return vm, withGuest(ctx, j.m, vm.Name, func(ctx context.Context, g *guestos.Guest) error {
		if r.Agent().Name != req.Name {
			j.say("%s: installing what is missing of %s", vm.Name, j.kind.Title)
		}
		ctx, cancel := context.WithTimeout(ctx, instance.Limit(ctx, state.SetUpLimit))
		defer cancel()
		return guestos.InstallAgent(ctx, g, req.Name, req.Package)
	})
}

// reequip is bringUp for the VM of another directory or branch, whose files are not at hand.
func (j *agentJob) reequip(ctx context.Context, r *state.Record, req project.AgentRequest) error {
	if _, suspended := j.m.Layout.Suspension(r.Name); suspended {
		if err := j.startVM(ctx, r.Name); err != nil {
			return err
		}
	}
	flags := j.o.Request.Overrides
	if flags.Egress.Or(r.Spec.VM.Egress).Restricted() {
		flags.Allow = slices.Concat(flags.Allow, req.Hosts)
	}
	if _, err := j.m.Edit(ctx, r.Name, flags, instance.Removal{}); err != nil {
		return err
	}
	err := j.m.Amend(ctx, r.Name, func(r *state.Record) {
		a := r.Agent()
		a.Name, a.Package, a.Keys = req.Name, req.Package, req.Keys
	})
	if err != nil {
		return err
	}
	return j.startVM(ctx, r.Name)
}

// launch gives a VM the user's files for the agent, and starts the agent.
func (j *agentJob) launch(ctx context.Context, name string) (r *state.Record, err error) {
	j.m.NoteVisit(name)
	err = j.m.Amend(ctx, name, func(held *state.Record) {
		a := held.Agent()
		r, a.Started, a.Headless, a.Unreported = held, time.Now(), j.start.Headless, true
	})
	if err != nil {
		return nil, err
	}
	start := j.start
	start.Dir = r.Project.GuestDir
	if below, err := filepath.Rel(r.Agent().Dir, j.m.Caller.WorkDir); err == nil && filepath.IsLocal(below) && j.project != nil && gitcopy.HasFiles(ctx, j.m.Caller.WorkDir) {
		start.Dir = filepath.Join(start.Dir, below)
	}
	files, warnings, err := j.kind.Files(j.m.Caller.Home, start.Dir, r.Copy.GuestDir)
	for _, warning := range warnings {
		j.say("warning: %s", terminal.Printable(warning))
	}
	var dotfiles []settings.Dotfile
	for _, f := range files {
		dotfiles = append(dotfiles, settings.Dotfile{Name: f.Path, Data: f.Content, Mode: f.Mode})
	}
	if err == nil {
		err = withGuest(ctx, j.m, name, func(ctx context.Context, g *guestos.Guest) error {
			if _, err := g.WriteDotfiles(ctx, r.User, dotfiles); err != nil { // a file that the agent has edited stays
				return ccloudvm.GuestError(nil, "cannot write the settings of %s in %s: %v", j.kind.Title, name, err)
			}
			return g.StartAgent(ctx, start)
		})
	}
	if err != nil && ctx.Err() == nil {
		if now, _ := agentState(ctx, j.m, name); !now.Running { // else another command has started one
			err = errors.Join(err, j.m.CheckSpace(ctx, name), markReported(ctx, j.m, name))
		}
	}
	return r, err
}

// sayLimits says what an agent can reach, and what it can still do.
func (j *agentJob) sayLimits(r *state.Record) {
	if !r.Spec.VM.Egress.Restricted() {
		j.say("%s works on a copy of the checkout, and can reach any host.", j.kind.Title)
		return
	}
	j.say("%s works on a copy of the checkout, and can reach only %s.", j.kind.Title, strings.Join(r.Spec.VM.Egress, ", "))
	var keys []string
	for _, s := range r.Secrets {
		keys = append(keys, s.Name)
	}
	if len(keys) > 0 {
		j.say("It can send your code to those hosts, and can use %s without reading it.", strings.Join(keys, ", "))
	}
	if r.Project.DevContainer != "" {
		j.say("note: The agent runs beside the dev container. Tell it to run the project's commands with `%s exec . -- COMMAND`.", guestos.DevContainerProgram)
	}
}

// urls returns the URLs of the application in an agent's VM. vm is what has just been started.
func (j *agentJob) urls(ctx context.Context, r *state.Record, vm project.VM) (urls []string) {
	if j.project == nil || vm.Name == "" {
		i, _ := j.m.Get(ctx, r.Name) // the next step reports any error
		urls, _ = project.URLs(ctx, j.m, i)
		return urls
	}
	endpoints, _ := j.project.Endpoints(ctx, vm, nil)
	for _, e := range endpoints {
		if e.URL != "" {
			urls = append(urls, e.URL)
		}
	}
	return urls
}
