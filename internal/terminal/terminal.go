// Package terminal is how ciao's commands speak: results on standard output as a table, JSON, YAML
// or through a template; everything else on standard error; one exit code for each class of error.
//
// What is guaranteed: JSON, YAML and templates see the same values under the same names as the HTTP
// interface gives them, and these names are stable; a table is for people and may change. Nothing
// is written to standard output but results. Control and bidirectional characters in them are
// escaped in every form, and in errors. Errors are printed without the credentials that package
// redact recognizes.
//
// A program is a [cli.App] of urfave/cli, with a function for each command, and [Run] runs it:
//
//	func (s *session) logs() *cli.Command {
//		logs := client.Logs{}
//		return &cli.Command{
//			Name: "logs", ArgsUsage: "INSTANCE…", Usage: "Print what instances printed",
//			UsageText:    "  ciao logs web --tail 20",
//			BashComplete: s.completeAll(instances),
//			Flags: []cli.Flag{
//				&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Destination: &logs.Follow, Usage: "go on until they end"},
//				&cli.IntFlag{Name: "tail", Value: -1, Destination: &logs.Tail, Usage: "only the last `LINES`; -1 is all"},
//			},
//			Action: func(c *cli.Context) error {
//				return s.printLogs(c.Context, c.Args().Slice(), logs, terminal.StreamsOf(c))
//			},
//		}
//	}
//
// What the fields of a command mean here:
//
//   - ArgsUsage names the arguments: NAME, [NAME], NAME…, [NAME…]. Run checks their number. From
//     the first word of a COMMAND… on, flags belong to that command. With "[NAME] -- COMMAND…" the
//     action finds a "--" between the two in its arguments, also where nobody typed one.
//   - UsageText has examples, each indented by two spaces. The help of every command begins with
//     them.
//   - Usage is one line without a full stop; Description is for what it cannot say, wrapped at 100.
//   - Category, if several commands of a group share one, puts them on one line of the help.
//   - BashComplete prints what the next argument may be, a line each, for every shell; [Words] does
//     so for fixed words. Flags take theirs from [Hints]. Files are offered as well where the
//     name of an argument or of a flag's value has FILE, FOLDER, DIRECTORY, PATH or SOURCE in it.
//   - A command with Subcommands and no Action shows its help, unless [Hints] imply a subcommand.
//     Its ArgsUsage and BashComplete are then those of what may follow in place of one.
//   - With SkipFlagParsing, everything after the command's name is an argument.
//
// Of flags, the long name comes first, the short one is an alias, and Usage has the name of the
// value in backquotes. If a flag is given twice, the last value counts, with a warning. Use
// [Repeated] for one that keeps all values, and [cli.StringSliceFlag] only where commas separate
// values. c.IsSet tells whether a flag was given. Destinations have their defaults only while a
// command runs. [Output.For] adds -o and -f, and checks them before the action.
package terminal

import (
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/ciaocloud/ciao/internal/redact"
)

// Streams are where a command reads and writes.
type Streams struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
}

// Standard are the streams of the process.
func Standard() Streams {
	enableEscapes(os.Stdout)
	enableEscapes(os.Stderr)
	return Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
}

// Interactive says whether people read what is written to w.
func Interactive(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// Keyboard returns the file descriptor of r, and whether that is a terminal. r may be a file, or a
// reader that stands for one.
func Keyboard(r io.Reader) (fd int, ok bool) {
	file, ok := r.(interface{ Fd() uintptr })
	if !ok {
		return 0, false
	}
	return int(file.Fd()), term.IsTerminal(int(file.Fd()))
}

// message is an error made safe for a terminal. Its further lines are set in, so that none looks
// like a word of the command itself.
func message(err error) string {
	lines := strings.Split(redact.Text(err.Error()), "\n")
	for i, line := range lines {
		lines[i] = Printable(line)
	}
	return strings.Join(lines, "\n  ")
}
