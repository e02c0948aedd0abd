package guestos

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// AgentScript is the template that installs and runs coding agents.
const AgentScript = "agent.sh"

// agentCall runs a function of [AgentScript] as cmd describes.
func agentCall(ctx context.Context, r Runner, cmd guest.Command, args ...string) error {
	script, err := Script(AgentScript, args...)
	if err != nil {
		return err
	}
	var complaint guest.Tail
	cmd.Argv, cmd.Stderr = script.Argv, cmp.Or[io.Writer](cmd.Stderr, &complaint)
	err = r.Run(ctx, cmd)
	if errors.As(err, new(*guest.ExitError)) && ctx.Err() == nil {
		return ccloudvm.GuestError(nil, "cannot %s the agent:%s", args[0], lastErrors(cmp.Or(complaint.String(), err.Error())))
	}
	return err
}

// InstallAgent installs the npm package of a coding agent, unless the guest has it. It needs
// [InstallTools].
func InstallAgent(ctx context.Context, r Runner, name, npmPackage string) error {
	if npmPackage == "" {
		return nil
	}
	return agentCall(ctx, r, guest.Command{}, "install", name, npmPackage)
}

// An AgentStart says how a coding agent runs.
type AgentStart struct {
	Name     string
	Prepare  string // sh commands that precede Argv
	Argv     []string
	Dir      string
	Env      map[string]string
	Headless bool   // it has no terminal
	Input    string // of a headless agent
}

// flushSooner limits what a power failure loses to the last few seconds, instead of half a minute.
const flushSooner = "(sudo -n sh -c 'cd /proc/sys/vm; echo 100 >dirty_expire_centisecs; echo 200 >dirty_writeback_centisecs' </dev/null >/dev/null 2>&1 &)\n"

// StartAgent starts a coding agent, which outlives the connection.
func (g *Guest) StartAgent(ctx context.Context, s AgentStart) error {
	ctx, cancel := withDefaultLimit(ctx, "the agent's start")
	defer cancel()
	script := "exec " + guest.Quote(s.Argv...) + "\n"
	if s.Input != "" {
		script = guest.Quote("printf", "%s", s.Input) + " | " + script
	}
	script = flushSooner + s.Prepare + "\n" + script
	return agentCall(ctx, g, guest.Command{Login: true, Dir: s.Dir, Env: s.Env, Stdin: strings.NewReader(script)}, "start", s.Name, strconv.FormatBool(s.Headless))
}

// AgentState is the state of the agent that was started last. If it is zero, the agent was
// interrupted, as by a shutdown.
type AgentState struct {
	Running bool
	Exit    *guest.ExitError // also for the status 0
}

// AgentState asks the guest about its agent.
func (g *Guest) AgentState(ctx context.Context) (s AgentState, err error) {
	ctx, cancel := withDefaultLimit(ctx, "the question about the agent")
	defer cancel()
	var out guest.Tail
	err = agentCall(ctx, g, guest.Command{Stdout: &out}, "state")
	if code, err := strconv.ParseUint(out.LastLine(), 10, 8); err == nil {
		s.Exit = &guest.ExitError{Code: int(code)}
	}
	s.Running = out.LastLine() == "running"
	return s, err
}

// AwaitAgent returns when the agent has ended.
func (g *Guest) AwaitAgent(ctx context.Context) error {
	return agentCall(ctx, g, guest.Command{}, "await")
}

// FollowAgent copies all output of a headless agent until it has ended. Of an agent that had a
// terminal, it copies the last contents of that terminal to stderr.
func (g *Guest) FollowAgent(ctx context.Context, stdout, stderr io.Writer) error {
	return agentCall(ctx, g, guest.Command{Stdout: stdout, Stderr: stderr}, "follow")
}

// StopAgent terminates the agent, and kills it after ten seconds.
func (g *Guest) StopAgent(ctx context.Context) error {
	ctx, cancel := withDefaultLimit(ctx, "the agent's termination")
	defer cancel()
	return agentCall(ctx, g, guest.Command{}, "stop")
}

// AttachAgent returns the command that shows the agent's terminal, above a line with a title.
func AttachAgent(title string) (guest.Command, error) {
	return Script(AgentScript, "attach", strings.ReplaceAll(terminal.Printable(title), "#", "##"))
}
