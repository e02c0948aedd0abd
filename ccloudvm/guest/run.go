package guest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// Window is the size of a terminal in characters.
type Window struct{ Columns, Rows int }

// Terminal requests a pseudo-terminal.
type Terminal struct {
	Type   string // such as "xterm-256color"; "" means "xterm"; a type that the guest lacks is replaced
	Window Window
	Resize <-chan Window // optional
}

// Command is a program to run in the guest.
type Command struct {
	// Argv is the program and its arguments, which reach it unchanged. Anything that the login
	// shell's startup files print goes to Stderr. Without Argv or Script, the login shell runs.
	Argv []string

	// Script is run by the login shell, which need not be a POSIX shell, if Argv is empty.
	Script string

	// Login gives Argv the environment of a login shell, as ~/.profile sets it. Env overrides that.
	Login bool

	Dir string            // working directory, default the user's home
	Env map[string]string // added to the environment

	Stdin          io.Reader // nil is empty
	Stdout, Stderr io.Writer // nil discards

	Terminal *Terminal // with a terminal, the guest merges both outputs into Stdout

	// Grace is how long Run still passes on the output of a command after it has sent SIGTERM.
	Grace time.Duration

	// Patient commands wait for the next boot if the guest has just been told to reboot. Over SSH
	// all do, because sshd has stopped before a login is complete.
	Patient bool
}

// ExitError reports that the program exited with a non-zero status.
type ExitError struct {
	Code   int    // for a signal, 128 plus its number where that is known, as shells do
	Signal string // such as "KILL", or ""
}

func (e *ExitError) Error() string {
	if e.Signal != "" {
		return "the command was killed by SIG" + e.Signal
	}
	return fmt.Sprintf("the command exited with status %d", e.Code)
}

// Run runs a command and waits for it. It returns nil for status 0, an [*ExitError] for any other
// status, and another error if the command did not start or its status was not received. When ctx
// is done, the command gets SIGTERM and its session is closed.
//
// Run returns when the command has ended, even if Stdin then still waits for input.
func (c *Client) Run(ctx context.Context, cmd Command) error {
	return cmd.RunWith(func(line string, stdout, stderr io.Writer) error {
		cmd.Stdout, cmd.Stderr = stdout, stderr
		return c.run(ctx, line, cmd)
	})
}

// RunWith runs the command over another transport than SSH. Like sshd, the transport gives the line
// to the user's login shell, or starts an interactive shell if the line is empty. It reports a
// non-zero status as an [*ExitError].
func (cmd Command) RunWith(transport func(line string, stdout, stderr io.Writer) error) error {
	line, err := cmd.line()
	if err != nil {
		return err
	}
	stdout, stderr := cmd.outputs()
	err = transport(line, stdout, stderr)
	exit, failed := errors.AsType[*ExitError](err)
	// A shutdown may kill a working shell, or make sshd exit with 254.
	if out, marked := stdout.(*afterMarker); marked && (err == nil || failed && exit.Code < 128) && !out.seen {
		return ErrShell
	}
	return err
}

func (c *Client) run(ctx context.Context, line string, cmd Command) error {
	kind := c.terminalType(ctx, cmd.Terminal)
	session, err := c.session(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	session.Stdout, session.Stderr = cmd.Stdout, cmd.Stderr
	input, err := session.StdinPipe()
	if err != nil {
		return c.lost(err)
	}
	if t := cmd.Terminal; t != nil {
		if err := session.RequestPty(kind, t.Window.Rows, t.Window.Columns, ssh.TerminalModes{}); err != nil {
			return c.lost(err)
		}
	}
	if c.agent.Load() {
		if err := agent.RequestAgentForwarding(session); err != nil {
			return c.lost(fmt.Errorf("the guest refused agent forwarding; check AllowAgentForwarding in its sshd_config: %w", err))
		}
	}
	if line == "" {
		err = session.Shell()
	} else {
		err = session.Start(line)
	}
	if err != nil {
		return c.lost(fmt.Errorf("start a command in the guest: %w", err))
	}
	go feed(input, cmd.Stdin)
	ended := make(chan error, 1)
	go func() { ended <- session.Wait() }()
	return c.await(ctx, session, cmd, ended)
}

// outputs returns the writers for the session, which writes to them from two goroutines.
func (cmd Command) outputs() (stdout, stderr io.Writer) {
	stdout = cmp.Or(cmd.Stdout, io.Discard)
	stderr = &lockedWriter{w: cmp.Or(cmd.Stderr, io.Discard)}
	if cmd.Stdout == cmd.Stderr {
		stdout = stderr
	}
	if len(cmd.Argv) > 0 {
		stdout = &afterMarker{out: stdout, noise: stderr}
	}
	return stdout, stderr
}

// lockedWriter serializes writes.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *lockedWriter) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(b)
}

// feed copies stdin, which ssh.Session would wait for even after the program exits. The program
// must have been started, because Dropbear hangs up on input that comes earlier.
func feed(pipe io.WriteCloser, stdin io.Reader) {
	if stdin != nil {
		io.Copy(pipe, stdin)
	}
	pipe.Close()
}

func (c *Client) await(ctx context.Context, session *ssh.Session, cmd Command, ended <-chan error) error {
	var resize <-chan Window
	if cmd.Terminal != nil {
		resize = cmd.Terminal.Resize
	}
	for {
		select {
		case err := <-ended:
			return c.outcome(err)
		case w, open := <-resize:
			if !open {
				resize = nil
				continue
			}
			session.WindowChange(w.Rows, w.Columns)
		case <-ctx.Done():
			session.Signal(ssh.SIGTERM)
			select {
			case <-ended:
			case <-time.After(cmd.Grace):
			}
			session.Close()
			return context.Cause(ctx)
		}
	}
}

func (c *Client) outcome(err error) error {
	var exit *ssh.ExitError
	if errors.As(err, &exit) {
		return &ExitError{Code: exit.ExitStatus(), Signal: exit.Signal()}
	}
	var missing *ssh.ExitMissingError
	if errors.As(err, &missing) {
		return c.lost(fmt.Errorf("%w: no exit status was received", ErrLost))
	}
	return c.lost(err)
}

// session opens a session; NewSession alone would block forever on a dead connection.
func (c *Client) session(ctx context.Context) (*ssh.Session, error) {
	type result struct {
		session *ssh.Session
		err     error
	}
	opened := make(chan result, 1)
	go func() {
		s, err := c.ssh.NewSession()
		opened <- result{s, err}
	}()
	select {
	case r := <-opened:
		if refusal, refused := errors.AsType[*ssh.OpenChannelError](r.err); refused {
			return nil, c.lost(fmt.Errorf("%w: %w", ErrLost, refusal))
		} else if r.err != nil { // x/crypto/ssh reports a closed connection as an unexpected packet
			return nil, c.lost(fmt.Errorf("%w before the command started", ErrLost))
		}
		return r.session, nil
	case <-ctx.Done():
		go func() { // close a session that opened too late
			if r := <-opened; r.err == nil {
				r.session.Close()
			}
		}()
		return nil, context.Cause(ctx)
	}
}

// commonTerminal is a type that every guest knows, and that modern terminals are compatible with.
const commonTerminal = "xterm-256color"

// terminalType returns the terminal's type if the guest has a terminfo entry for it.
func (c *Client) terminalType(ctx context.Context, t *Terminal) string {
	if t == nil || t.Type == "" {
		return "xterm"
	}
	if t.Type == commonTerminal || t.Type == "dumb" || c.Run(ctx, Command{Argv: []string{"tput", "-T", t.Type, "longname"}}) == nil {
		return t.Type
	}
	return commonTerminal
}
