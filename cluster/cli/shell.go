package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync/atomic"

	"github.com/urfave/cli/v2"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/connpool"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/cmdline"
	"github.com/ciaocloud/ciao/internal/lineedit"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// shell is `ciao shell`. Each line runs in a new session with a new command tree, so only the
// fields of shell outlast it.
type shell struct {
	host    host.Commands
	version string
	streams terminal.Streams
	input   *lineedit.Input
	dialect cmdline.Dialect

	initial     client.Selection // the shell's flags, or the context that a line has switched to
	selection   client.Selection // what lines inherit: initial, unless `use tenant` has changed it
	connections connpool.Pool
	exited      bool
}

func (s *session) shellCommand(version string) *cli.Command {
	return &cli.Command{
		Name:  "shell",
		Usage: "Run commands at a prompt, with history and completion, or from a script",
		UsageText: `  ciao shell
  ciao shell --admin --tenant blue
  ciao shell < setup.ciao`,
		Description: `Type commands without "ciao"; "help" lists them, and Ctrl-D exits. The shell's flags apply to every
line. A script stops at its first error, with that command's exit code.
For a shell inside an instance, use "ciao exec -it INSTANCE sh".`,
		Action: func(run *cli.Context) error {
			home, _ := os.UserHomeDir() // without one, ~ stays as it is
			sh := &shell{
				host:    s.host,
				version: version,
				streams: terminal.StreamsOf(run),
				input:   lineedit.NewInput(run.App.Reader),
				dialect: cmdline.Dialect{Home: home, Windows: runtime.GOOS == "windows"},
				initial: s.config,
			}
			defer sh.connections.Close()
			if s.catchHangup != nil {
				s.catchHangup()
			}
			s.warnOfEmptyKey(run.App.ErrWriter)
			config, err := s.settings(user)
			if err != nil && s.config.Context != "" {
				return err
			}
			// `ciao context use` in another window must not move this shell to another cluster.
			sh.initial.Context = config.Context
			sh.selection = sh.initial
			if _, ok := terminal.Keyboard(run.App.Reader); ok {
				return sh.interact(run.Context)
			}
			return sh.runScript(run.Context)
		},
	}
}

// run runs one command. Its standard input is its here-document, or else in.
func (sh *shell) run(ctx context.Context, command cmdline.Command, in io.Reader) error {
	if len(command.Words) == 0 {
		return nil
	}
	streams := sh.streams
	if streams.In = in; command.HasInput {
		streams.In = strings.NewReader(command.Input)
	}
	err := tree(func() (*session, *cli.App, terminal.Hints) {
		s := &session{host: sh.host, shell: sh}
		app, hints := sh.appOf(s)
		return s, app, hints
	}).execute(ctx, withoutProgram(command.Words), streams)
	sh.connections.CloseAfter(err)
	return err
}

// withoutProgram drops a leading "ciao", so that commands can be pasted from the manual.
func withoutProgram(words []string) []string {
	if len(words) > 0 && words[0] == "ciao" {
		return words[1:]
	}
	return words
}

// interact runs typed commands until exit, Ctrl-D, or the end of ctx.
func (sh *shell) interact(ctx context.Context) error {
	// Take SIGINT away from main, where it ends ctx, and keep it from killing us between lines.
	signal.Ignore(os.Interrupt)
	discarded := make(chan os.Signal, 1)
	signal.Notify(discarded, os.Interrupt)
	defer signal.Stop(discarded)

	editor := &lineedit.Editor{Input: sh.input, Out: sh.streams.Err, History: sh.openHistory(), Complete: sh.complete}
	if terminal.Interactive(sh.streams.Out) {
		editor.Out = sh.streams.Out
	}
	editor.Plain = !terminal.Interactive(editor.Out) || os.Getenv("TERM") == "dumb"
	display.Tell(editor.Out, `ciao %s. Type "help" for the commands, and "exit" or Ctrl-D to leave.`, sh.version)
	var p prompt
	for ctx.Err() == nil {
		if done, err := sh.step(ctx, editor, &p); done {
			return err
		}
	}
	return terminal.Silent(ctx.Err())
}

// step reads and runs one command. Ctrl-C cancels either.
func (sh *shell) step(ctx context.Context, editor *lineedit.Editor, p *prompt) (done bool, _ error) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop() // also takes the keyboard back from the command
	text := p.text(ctx, sh)
	var typed []string
	command, err := sh.dialect.Read(func(continued bool) (string, error) {
		if continued {
			text = "...> "
		}
		line, err := editor.ReadLine(ctx, text)
		typed = append(typed, line)
		return line, err
	})
	switch {
	case err == io.EOF:
		return true, nil
	case errors.Is(err, context.Canceled):
		editor.DiscardPaste()
		return false, nil
	case errors.Is(err, cmdline.ErrSyntax):
		editor.History.Remember(typed[0])
		editor.DiscardPaste() // the rest may belong to this command
		terminal.Report(sh.streams.Err, "ciao", err)
		return false, nil
	case err != nil:
		return true, fmt.Errorf("read from the terminal: %w", err)
	}
	sh.record(editor.History, command)
	if err = sh.run(ctx, command, sh.input.Reader(ctx)); sh.exited {
		return true, err
	}
	if ctx.Err() != nil {
		editor.DiscardPaste()
		fmt.Fprintln(editor.Out) // after the terminal's ^C
	}
	p.retry = err == nil && len(command.Words) > 0
	terminal.Report(sh.streams.Err, "ciao", err)
	return false, nil
}

// runScript runs the commands of standard input as they arrive, until the first error.
func (sh *shell) runScript(ctx context.Context) error {
	lines := bufio.NewScanner(transform.NewReader(sh.input.Reader(ctx), unicode.BOMOverride(transform.Nop)))
	lines.Buffer(nil, cmdline.MaxCommand)
	number := 0
	next := func(bool) (string, error) {
		number++
		return scriptLine(lines)
	}
	for {
		first := number + 1
		command, err := sh.dialect.Read(next)
		var in noInput
		switch {
		case err == io.EOF:
			return nil
		case errors.Is(err, cmdline.ErrSyntax):
			err = terminal.Usage("%w", err)
		case err == nil:
			if err = sh.run(ctx, command, &in); sh.exited {
				return err
			}
		}
		if err != nil {
			message := fmt.Sprintf("line %d: %v", first, err)
			if in.read.Load() {
				message += " (in a script, standard input is empty; give the command a file or a here-document)"
			}
			return exit.Reword(exit.Status(exit.Code(err)), message)
		}
	}
}

func scriptLine(lines *bufio.Scanner) (string, error) {
	// After a read error, Scan still returns the part of a line that it has.
	switch more := lines.Scan(); {
	case errors.Is(lines.Err(), bufio.ErrTooLong):
		return "", terminal.Usage("the line is longer than %d KiB; put its data in a file", cmdline.MaxCommand>>10)
	case lines.Err() != nil:
		return "", fmt.Errorf("read the script: %w", lines.Err())
	case !more:
		return "", io.EOF
	}
	line, err := textfile.Decode(lines.Bytes())
	if problem, ok := errors.AsType[*textfile.Error](err); ok {
		return "", terminal.Usage("%s", problem.Problem)
	}
	return line, err
}

// noInput is the standard input of a script's command, which must not get the following lines.
type noInput struct{ read atomic.Bool }

// Read implements io.Reader.
func (n *noInput) Read([]byte) (int, error) {
	n.read.Store(true)
	return 0, io.EOF
}
