package terminal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Run runs a command line and returns its exit code: 0, ExitUsage for a wrong use, and else what
// exitCode makes of the error. A wrong use is one sentence on standard error. When ctx ends, so
// does the context of the command. hints may be left out.
func Run(ctx context.Context, app *cli.App, args []string, streams Streams, exitCode func(error) int, hints ...Hints) int {
	err := Execute(ctx, app, args, streams, append(hints, Hints{})[0])
	Report(streams.Err, app.Name, err)
	return ExitCode(err, exitCode)
}

// Execute runs a command line, and returns its error without printing it. An app runs only once.
func Execute(ctx context.Context, app *cli.App, args []string, streams Streams, hints Hints) error {
	app.Reader, app.Writer, app.ErrWriter = streams.In, streams.Out, streams.Err
	return prepare(app, hints).run(ctx, args)
}

// Check returns the error of a command line that names an unknown command or flag, or has the wrong
// number of arguments. It does not run the command. It uses up the app, as [Execute] does.
func Check(ctx context.Context, app *cli.App, args []string, hints Hints) error {
	l, err := prepare(app, hints).read(ctx, args)
	if err == nil && !l.has(versionFlag) && !l.wantsHelp() {
		_, err = l.arguments()
	}
	return err
}

// Report prints the error of a program, unless it is nil or silent.
func Report(w io.Writer, program string, err error) {
	if _, silent := errors.AsType[silentError](err); err != nil && !silent {
		fmt.Fprintf(w, "%s: %s\n", program, message(err))
	}
}

// ExitCode returns 0 for nil, ExitUsage for a usage error, and else what exitCode makes of err.
func ExitCode(err error, exitCode func(error) int) int {
	if err == nil {
		return 0
	}
	if _, usage := errors.AsType[usageError](err); usage {
		return ExitUsage
	}
	return exitCode(err)
}

// StreamsOf are the streams of a command that runs.
func StreamsOf(c *cli.Context) Streams {
	return Streams{In: c.App.Reader, Out: c.App.Writer, Err: c.App.ErrWriter}
}

// program is a command line with our conventions.
type program struct {
	app   *cli.App
	root  *cli.Command // the program itself, as a command like those below it
	hints Hints
}

// prepare keeps the library from doing what we do: showing help and versions, wording errors, and
// ending the process.
func prepare(app *cli.App, hints Hints) *program {
	if len(app.Commands) > 0 {
		app.Commands = append(app.Commands, helpCommand(), completionCommand(app.Name))
	}
	app.HideHelp, app.HideVersion = true, true
	app.ExitErrHandler = func(*cli.Context, error) {}
	app.OnUsageError = reword
	if app.Action == nil {
		app.Action = func(*cli.Context) error { return nil }
	}
	refuseNonFinite(app.Flags)
	settle(app.Commands)
	return &program{app, &cli.Command{
		Name: app.Name, Usage: app.Usage, UsageText: app.UsageText, Description: app.Description, ArgsUsage: app.ArgsUsage,
		Flags: app.Flags, Subcommands: app.Commands, BashComplete: app.BashComplete,
	}, hints}
}

func settle(commands []*cli.Command) {
	for _, command := range commands {
		command.HideHelp, command.OnUsageError = true, reword
		refuseNonFinite(command.Flags)
		settle(command.Subcommands)
	}
}

// refuseNonFinite rejects NaN and Inf, which package flag accepts and range checks tend to miss.
func refuseNonFinite(flags []cli.Flag) {
	for _, flag := range flags {
		if number, ok := flag.(*cli.Float64Flag); ok {
			number.Action = func(_ *cli.Context, value float64) error {
				if math.IsNaN(value) || math.IsInf(value, 0) {
					return Usage("--%s %g: %s", number.Name, value, needsNumber)
				}
				return nil
			}
		}
	}
}

const needsNumber = "write a number such as 1.5"

func (p *program) run(ctx context.Context, args []string) error {
	if len(args) > 0 && (args[0] == completeWithHelp || args[0] == completeAlone) {
		return p.complete(ctx, args[1:], args[0] == completeWithHelp)
	}
	l, err := p.read(ctx, args)
	if err != nil {
		return err
	}
	switch {
	case l.has(versionFlag):
		_, err = fmt.Fprintf(p.app.Writer, "%s version %s\n", p.app.Name, p.app.Version)
		return err
	case l.wantsHelp():
		return p.help(l)
	}
	words, err := l.arguments()
	if err != nil {
		return err
	}
	if err := l.refuseKeysAsPaths(words); err != nil {
		return err
	}
	if err := l.refuseEmpty(); err != nil {
		return err
	}
	for _, name := range l.repeated() {
		fmt.Fprintf(p.app.ErrWriter, "%s: warning: %s is given more than once; the last value counts\n", p.app.Name, name)
	}
	return p.app.RunContext(ctx, append(l.ordered(), words...))
}

// wantsHelp reports whether the line has --help, or ends where a subcommand should follow.
func (l *line) wantsHelp() bool {
	return l.has(helpFlag) || (isGroup(l.command()) || l.runsOrDescends() && len(l.flags) == 0) && len(l.behind) == 0
}

// isGroup says whether a command does nothing but hold others.
func isGroup(command *cli.Command) bool {
	return len(command.Subcommands) > 0 && command.Action == nil
}

// invalid is how package flag refuses a value.
var invalid = lazyregexp.New(`(?s)^invalid (?:boolean )?value ("(?:[^"\\]|\\.)*") for (?:flag )?-([^:]+): (.*)$`)

// reword says what a flag needs where the cause speaks of Go's functions.
func reword(c *cli.Context, err error, _ bool) error {
	parts := invalid.FindStringSubmatch(err.Error())
	if parts == nil {
		return Usage("%w", err)
	}
	value, name, needs := parts[1], parts[2], parts[3]
	if text, problem := strconv.Unquote(value); problem == nil {
		value = Quote(text)
	}
	for _, flag := range c.Command.Flags {
		if flag.Names()[0] != name {
			continue
		}
		switch flag.(type) {
		case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Uint64Flag:
			needs = "write a whole number"
		case *cli.Float64Flag:
			needs = needsNumber
		case *cli.DurationFlag:
			needs = "write a time such as 90s, 5m, 1h30m or 7d"
		case *cli.BoolFlag:
			needs = "write true or false"
		}
	}
	return Usage("--%s %s: %s", name, value, needs)
}
