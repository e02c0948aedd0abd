// Package shell is `ciao shell`: a prompt with history and completion, and a runner of scripts.
package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/internal/connpool"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/cmdline"
	"github.com/ciaocloud/ciao/internal/lineedit"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Program is the command line that a shell runs.
type Program interface {
	// Execute runs one command, with a new tree of commands that has passed [Shell.Adapt].
	Execute(ctx context.Context, args []string, streams terminal.Streams) error
	// Commands returns such a tree. With offerIDs, it completes ids instead of names.
	Commands(offerIDs bool) (*cli.App, terminal.Hints)
	// Settings returns the cluster and the credential that a selection means.
	Settings(client.Selection) (client.Config, error)
	// WithClient calls do with a client for a selection.
	WithClient(selection client.Selection, do func(*client.Client) error) error
}

// A Shell holds the state that outlasts a line.
type Shell struct {
	program Program
	version string
	streams terminal.Streams
	input   *lineedit.Input
	dialect cmdline.Dialect

	initial     client.Selection // the shell's flags, or the context that a line has switched to
	selection   client.Selection // what lines inherit: initial, unless `use tenant` has changed it
	connections connpool.Pool
	exited      bool
}

// New returns a shell whose lines inherit selection.
func New(program Program, version string, selection client.Selection, streams terminal.Streams) *Shell {
	home, _ := os.UserHomeDir() // without one, ~ stays as it is
	return &Shell{
		program:   program,
		version:   version,
		streams:   streams,
		input:     lineedit.NewInput(streams.In),
		dialect:   cmdline.Dialect{Home: home, Windows: runtime.GOOS == "windows"},
		initial:   selection,
		selection: selection,
	}
}

// Run runs the commands of standard input, which is a terminal or a script.
func (sh *Shell) Run(ctx context.Context) error {
	defer sh.connections.Close()
	if _, ok := terminal.Keyboard(sh.streams.In); ok {
		return sh.interact(ctx)
	}
	return sh.runScript(ctx)
}

// Borrow returns a client whose connection stays open for the following lines.
func (sh *Shell) Borrow(config client.Config) (*client.Client, error) {
	return sh.connections.Borrow(config)
}

// SwitchContext makes the following lines use a context, without the shell's flags.
func (sh *Shell) SwitchContext(name string) {
	sh.initial = client.Selection{Context: name}
	sh.selection = sh.initial
}

// run runs one command. Its standard input is its here-document, or else in.
func (sh *Shell) run(ctx context.Context, command cmdline.Command, in io.Reader) error {
	if len(command.Words) == 0 {
		return nil
	}
	streams := sh.streams
	if streams.In = in; command.HasInput {
		streams.In = strings.NewReader(command.Input)
	}
	err := sh.program.Execute(ctx, withoutProgram(command.Words), streams)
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
func (sh *Shell) interact(ctx context.Context) error {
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
func (sh *Shell) step(ctx context.Context, editor *lineedit.Editor, p *prompt) (done bool, _ error) {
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
