package terminal

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/templates"
)

// Shells ask `ciao __complete WORDS…` what the last word may become, which may be empty. The answer
// is a line for each word, with its help behind a tab, and a last line: :4, or :0 where names of
// files will do as well. It is cobra's protocol, so that scripts which users installed go on
// working.
const (
	completeWithHelp = "__complete"
	completeAlone    = "__completeNoDesc"
)

// Words makes a completion of fixed words.
func Words(words ...string) cli.BashCompleteFunc {
	return func(c *cli.Context) {
		for _, word := range words {
			fmt.Fprintln(c.App.Writer, word)
		}
	}
}

func (p *program) complete(ctx context.Context, args []string, withHelp bool) error {
	args = append([]string{""}, args...) // the shell may ask for nothing at all
	words, files := p.candidates(ctx, args[1:max(1, len(args)-1)], args[len(args)-1])
	for _, word := range words {
		if !withHelp {
			word, _, _ = strings.Cut(word, "\t")
		}
		fmt.Fprintln(p.app.Writer, Escape(word))
	}
	end := ":4"
	if files {
		end = ":0"
	}
	_, err := fmt.Fprintln(p.app.Writer, end)
	return err
}

// Complete returns what the last of args, which may be empty, can become, and whether it may be a
// file. The value of --flag=VALUE is returned without its flag. An app runs only once.
func Complete(ctx context.Context, app *cli.App, args []string, hints Hints) (words []string, files bool) {
	app.Writer, app.ErrWriter = io.Discard, io.Discard
	words, files = prepare(app, hints).candidates(ctx, args[:len(args)-1], args[len(args)-1])
	for i, word := range words {
		words[i], _, _ = strings.Cut(word, "\t")
	}
	return words, files
}

// filesToo finds out whether an argument or a value may be the name of a file, by what it is
// called.
var filesToo = lazyregexp.New("FILE|FOLDER|DIRECTORY|PATH|SOURCE")

// candidates are what the word that was begun may become, each with its help behind a tab. A line
// that is wrong already has none.
func (p *program) candidates(ctx context.Context, before []string, begun string) (words []string, files bool) {
	l, err := p.scan(ctx, before)
	name, value, hasValue := strings.Cut(begun, "=")
	own, _ := l.own()
	switch command := l.command(); {
	case err != nil:
		return nil, false
	case l.open != nil:
		words, files = l.values(ctx, l.open.name)
	case !l.split && hasValue && name[0] == '-':
		words, files = l.values(ctx, name)
		begun = value
	case !l.split && strings.HasPrefix(begun, "-"):
		words = l.flagNames()
	case len(command.Subcommands) > 0:
		for _, below := range command.VisibleCommands() {
			words = append(words, below.Name+"\t"+below.Usage)
		}
		if command.ArgsUsage != "" { // a subcommand may be implied
			words, files = append(words, l.ask(ctx, command.BashComplete)...), filesToo.MatchString(command.ArgsUsage)
		}
	case len(l.words) < len(own) && !l.split || slices.ContainsFunc(own, func(a argument) bool { return a.several }):
		words, files = l.ask(ctx, command.BashComplete), filesToo.MatchString(command.ArgsUsage)
	}
	return slices.DeleteFunc(words, func(word string) bool { return !strings.HasPrefix(word, begun) }), files
}

// values are those that a flag may have.
func (l *line) values(ctx context.Context, name string) (words []string, files bool) {
	flag := l.defined(name)
	if flag == nil {
		return nil, false
	}
	called, _ := describe(flag)
	long := flag.Names()[0]
	complete := l.program.hints.Values[long]
	files = filesToo.MatchString(called)
	if complete == nil && long == "output" && !files {
		complete = Words(Formats()...)
	}
	return l.ask(ctx, complete), files
}

func (l *line) flagNames() (words []string) {
	flags := []cli.Flag{helpFlag}
	if len(l.path) == 1 {
		flags = append(flags, versionFlag)
	}
	for _, flag := range slices.Concat(flags, l.inherited(), visible(l.command().Flags)) {
		_, usage := describe(flag)
		for _, name := range flag.Names() {
			words = append(words, written(name)+"\t"+usage)
		}
	}
	slices.Sort(words)
	return words
}

// ask returns the lines that a completion prints. It runs in place of the command, so that it knows
// the arguments and the flags.
func (l *line) ask(ctx context.Context, complete cli.BashCompleteFunc) []string {
	if complete == nil {
		return nil
	}
	app, command := l.program.app, l.command()
	act, out := &command.Action, app.Writer
	if len(l.path) == 1 {
		act = &app.Action
	}
	action := *act
	var printed bytes.Buffer
	*act = func(c *cli.Context) error { complete(c); return nil }
	app.Writer = &printed
	// without a cluster, for one, there are no names, and no error disturbs the line
	_ = app.RunContext(ctx, append(l.ordered(), l.words...))
	*act, app.Writer = action, out
	return strings.FieldsFunc(printed.String(), func(r rune) bool { return r == '\n' })
}

// names are those that a command's first argument may be.
func (p *program) names(ctx context.Context, path []*cli.Command) []string {
	l := &line{program: p, path: path}
	return l.ask(ctx, l.command().BashComplete)
}

// completionCommand prints the script that makes a shell ask.
func completionCommand(program string) *cli.Command {
	var alone bool
	command := &cli.Command{
		Name: "completion", Usage: "Print a shell completion script",
		UsageText: "  source <(" + program + " completion bash)",
	}
	for _, shell := range [][2]string{
		{"bash", " > /etc/bash_completion.d/" + program}, {"zsh", ` > "${fpath[1]}/_` + program + `"`}, {"fish", " > ~/.config/fish/completions/" + program + ".fish"},
		{"powershell", " >> $PROFILE"},
	} {
		command.Subcommands = append(command.Subcommands, &cli.Command{
			Name: shell[0], Usage: "Print the script for " + shell[0], UsageText: "  " + program + " completion " + shell[0] + shell[1],
			Flags: []cli.Flag{&cli.BoolFlag{Name: "no-descriptions", Usage: "leave descriptions out of completions", Destination: &alone}},
			Action: func(c *cli.Context) error {
				request := completeWithHelp
				if alone {
					request = completeAlone
				}
				script, err := templates.Render("terminal/completion."+shell[0], map[string]string{"Program": c.App.Name, "Request": request})
				fmt.Fprint(c.App.Writer, script)
				return err
			},
		})
	}
	return command
}
