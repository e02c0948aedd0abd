package cli

// This file gives an agent its keys and files, and starts it.

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/ccloudvm/settings"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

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
