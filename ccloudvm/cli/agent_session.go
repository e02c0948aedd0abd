package cli

// This file follows a started agent, and brings its work to the host.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofrs/flock"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/gitcopy"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

func agentState(ctx context.Context, m *instance.Manager, name string) (now guestos.AgentState, err error) {
	err = withGuest(ctx, m, name, func(ctx context.Context, g *guestos.Guest) (err error) {
		now, err = g.AgentState(ctx)
		return err
	})
	return now, err
}

func markReported(ctx context.Context, m *instance.Manager, name string) error {
	return m.Amend(ctx, name, func(r *state.Record) { r.Agent().Unreported = false })
}

// join shows a running agent until it ends or the user leaves it.
func (j *agentJob) join(ctx context.Context, r *state.Record, urls []string) error {
	if len(urls) > 0 {
		j.say("The application in %s: %s", r.Name, strings.Join(urls, " "))
	}
	if j.detach {
		return j.leave(r)
	}
	if r.Agent().Headless && terminal.Interactive(j.streams.Err) {
		j.say(`Ctrl-C stops %s, and Ctrl-\ leaves it running.`, r.Agent().Name)
	}
	return j.show(ctx, r, urls)
}

// show shows an agent's terminal or output. The result is the agent's exit status.
func (j *agentJob) show(ctx context.Context, r *state.Record, urls []string) error {
	a := r.Agent()
	j.unlock()
	return j.await(ctx, r, func(ctx context.Context, g *guestos.Guest) error {
		if a.Headless {
			return g.FollowAgent(ctx, j.streams.Out, j.streams.Err)
		}
		if terminal.Attended(j.streams) {
			cmd, err := guestos.AttachAgent(fmt.Sprintf(` %s in %s   Ctrl-\ detaches   %s`, a.Name, r.Name, strings.Join(urls, " ")))
			if err != nil {
				return err
			}
			cmd.Stdin, cmd.Stdout, cmd.Stderr = j.input(true), j.streams.Out, j.streams.Err
			if _, err := g.SSH(ctx); err != nil { // a login may have to explain itself, before the terminal is raw
				return err
			}
			// tmux also fails if the agent ends at this moment.
			if err := j.attached(ctx, g, cmd, session{tty: true}); err != nil && !errors.As(err, new(*guest.ExitError)) {
				return err
			}
		}
		if now, err := g.AgentState(ctx); err != nil || now.Running {
			return err
		}
		return g.FollowAgent(ctx, nil, terminal.Plain(j.streams.Err))
	})
}

// await calls watch, and then reports the agent's end or leaves it running. An interrupt or a
// timeout stops the agent, but Ctrl-\, a closed terminal and a closed pipe do not.
func (j *agentJob) await(ctx context.Context, r *state.Record, watch func(context.Context, *guestos.Guest) error) error {
	attended, stop := untilHangup(ctx)
	defer stop()
	attended, stop = signal.NotifyContext(attended, syscall.SIGQUIT)
	defer stop()
	signal.Ignore(syscall.SIGPIPE)
	err := withGuest(attended, j.m, r.Name, watch)
	switch {
	case ctx.Err() == nil && attended.Err() != nil:
		return j.leave(r)
	case ctx.Err() != nil:
		err, attended = instance.EndedBy(ctx, context.Cause(ctx), "agent"), context.WithoutCancel(ctx)
		j.say("Stopping %s in %s.", r.Agent().Name, r.Name)
		if failure := withGuest(attended, j.m, r.Name, func(ctx context.Context, g *guestos.Guest) error { return g.StopAgent(ctx) }); failure != nil {
			return j.firstFailure(err, failure)
		}
	case err != nil:
		j.say("%s keeps the agent's work: `ccloudvm agent %[1]s` returns to it.", r.Name)
		return j.firstFailure(err, collectLater(j.m, r.Name))
	}
	now, failure := agentState(attended, j.m, r.Name)
	if failure == nil && now.Running {
		return j.firstFailure(err, j.leave(r))
	}
	if failure == nil {
		failure = j.report(context.WithoutCancel(ctx), r, now)
	}
	switch {
	case err != nil || failure != nil:
		return j.firstFailure(err, failure)
	case now.Exit == nil:
		return terminal.Silent(ccloudvm.GuestError(nil, "the agent was interrupted"))
	case now.Exit.Code != 0:
		return terminal.Silent(now.Exit)
	}
	return nil
}

// leave lets an agent run on without this command.
func (j *agentJob) leave(r *state.Record) error {
	j.say("%s is running in %s. `ccloudvm agent %[2]s` attaches to it, or shows its result.", r.Agent().Name, r.Name)
	return collectLater(j.m, r.Name)
}

// report brings the work of an agent that has ended to the host, and says how to merge it.
func (j *agentJob) report(ctx context.Context, r *state.Record, now guestos.AgentState) error {
	a := r.Agent()
	// The process of collectLater may be collecting the same work.
	waiting, cancel := context.WithTimeout(ctx, guestos.DefaultLimit)
	defer cancel()
	lock := flock.New(j.m.Layout.File(r.Name, collectorLock))
	_, _ = lock.TryLockContext(waiting, 100*time.Millisecond) // Collect also takes the instance's lock
	defer lock.Close()
	result, err := j.m.Collect(ctx, r.Name, project.AgentBranch(r.Name))
	var lines []string
	for _, refusal := range j.m.Layout.EgressLog(r.Name).Since(a.Started) {
		lines = append(lines, "warning: "+refusal)
	}
	how := "has ended"
	if now.Exit == nil {
		how = "was interrupted"
	} else if now.Exit.Code != 0 {
		how = fmt.Sprint("has ended with status ", now.Exit.Code)
	}
	if how != "has ended" {
		if full := j.m.CheckSpace(ctx, r.Name); full != nil {
			lines = append(lines, "warning: "+full.Error())
		}
	}
	lines = append(lines, fmt.Sprintf("%s %s. `ccloudvm agent %s` starts it again, and `ccloudvm delete %[3]s` removes its VM.", a.Name, how, r.Name))
	if err == nil || result.Branch != "" {
		lines = append(lines, describeResult(result)...)
	}
	for i := range lines {
		lines[i] = terminal.Printable(lines[i])
	}
	j.say("%s", strings.Join(lines, "\n"))
	if err != nil {
		return err
	}
	return markReported(ctx, j.m, r.Name)
}

// describeResult returns the lines that summarize a guest's work. The last is the merge.
func describeResult(result gitcopy.Result) (lines []string) {
	if len(result.Others) > 0 {
		review := guest.Quote(slices.Concat([]string{"git", "log", "-p"}, result.Others, []string{"--not", "HEAD"})...)
		lines = append(lines, "Its other branches, stashes and nested repositories were fetched as "+strings.Join(result.Others, ", ")+". Review them with `"+review+"`.")
	}
	switch {
	case result.Branch == "" && len(result.Others) == 0:
		return []string{"It has changed no file that git tracks or would add."}
	case result.Branch == "":
		return lines
	case result.Merge == "":
		return append(lines, "Its work is on the branch "+result.Branch+", which you have merged.")
	}
	lines = append(lines, fmt.Sprintf("Its work is on the branch %s: %s", result.Branch, cmp.Or(strings.TrimSpace(result.Stat), "no file changed")))
	for _, commit := range result.Commits {
		lines = append(lines, "  "+commit)
	}
	if strings.Contains(result.Merge, "git stash push") {
		lines = append(lines, "It has changed files that you have not committed, so the merge saves your versions in a stash.")
	}
	return append(lines, "Review it with `"+result.Review+"`, and merge it with:", "  "+result.Merge)
}

// startSeveral forks a new VM under more names, and starts an agent in each VM.
func (j *agentJob) startSeveral(ctx context.Context, first project.VM, names []string) error {
	r, err := j.m.Record(first.Name)
	if err != nil {
		return err
	}
	j.urls(ctx, r, first) // waits for its servers, so that the forks need not start them
	forks, err := j.m.Clone(ctx, first.Name, instance.CloneOptions{Names: names, OnlyForks: true})
	if err != nil && len(forks) == 0 {
		return errors.Join(err, j.m.Delete(context.WithoutCancel(ctx), first.Name)) // nobody has worked in it
	}
	j.unlock()
	j.sayLimits(r)
	names = []string{first.Name}
	for _, fork := range forks {
		names = append(names, fork.Name)
	}
	errs := make([]error, len(names))
	var group sync.WaitGroup
	for i, name := range names {
		group.Go(func() { errs[i] = j.runOneOfSeveral(ctx, name) })
	}
	group.Wait()
	for _, failure := range errs {
		err = j.firstFailure(err, failure)
	}
	return err
}

func (j *agentJob) runOneOfSeveral(ctx context.Context, name string) error {
	r, err := j.launch(ctx, name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if urls := j.urls(ctx, r, project.VM{}); len(urls) > 0 {
		j.say("The application in %s: %s", name, strings.Join(urls, " "))
	}
	if j.detach || !j.start.Headless {
		return j.leave(r)
	}
	j.say("%s is running in %s. `ccloudvm agent %[2]s` shows its output.", j.kind.Name, name)
	return j.await(ctx, r, func(ctx context.Context, g *guestos.Guest) error {
		if err := g.AwaitAgent(ctx); err != nil {
			return err
		}
		j.speaking.Lock() // the agents' answers must not mix
		defer j.speaking.Unlock()
		fmt.Fprintf(j.streams.Out, "==> %s <==\n", name)
		return g.FollowAgent(ctx, j.streams.Out, j.streams.Err)
	})
}

const (
	// awaitAgentCommand is the hidden command that collects the work of an unattended agent.
	awaitAgentCommand = "await-agent"
	// collectorLock is the file of an instance that this command locks while it runs.
	collectorLock = "agent.lock"
)

// collectLater starts a process that collects an agent's work when the agent ends. If that process
// dies, the next `ccloudvm agent` for the VM does it.
func collectLater(m *instance.Manager, name string) error {
	cmd := exec.Command("/proc/self/exe", awaitAgentCommand, name)
	cmd.Args[0], cmd.Dir, cmd.SysProcAttr = m.Caller.Program, "/", &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return ccloudvm.HostError("cannot start the process that collects the agent's work", err)
	}
	return cmd.Process.Release()
}

func (c *command) awaitAgent() *cli.Command {
	return &cli.Command{
		Name: awaitAgentCommand, ArgsUsage: "NAME", Usage: "Collect an agent's work when it ends", Hidden: true,
		Action: c.on(func(run *cli.Context, m *instance.Manager, name string) error {
			lock := flock.New(m.Layout.File(name, collectorLock))
			if alone, err := lock.TryLock(); !alone {
				return err
			}
			defer lock.Close()
			// A checkpoint or a replaced supervisor cuts the connection.
			for failures := 0; failures < 5 && wait.Sleep(run.Context, time.Duration(failures)*time.Second) == nil; failures++ {
				began := time.Now()
				if withGuest(run.Context, m, name, func(ctx context.Context, g *guestos.Guest) error { return g.AwaitAgent(ctx) }) == nil {
					_, err := m.Collect(run.Context, name, project.AgentBranch(name))
					return err
				}
				if time.Since(began) > time.Minute {
					failures = 0
				}
			}
			return nil
		}),
	}
}
