package cli

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/cluster/cli/internal/shell"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/filekind"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// A tree returns a new session with its commands, which can run one line.
type tree func() (*session, *cli.App, terminal.Hints)

// execute runs a command line. A line that is not ciao's may be one of another tool, which is then
// translated. ciao's own commands always come first, so a translation cannot change their meaning.
func (t tree) execute(ctx context.Context, args []string, streams terminal.Streams) error {
	s, app, hints := t()
	err := terminal.Execute(ctx, app, args, streams, hints)
	wrong := exit.Code(err) == terminal.ExitUsage
	// The shell's parser accepts `get svc` and `stop web`, and takes the name for an instance's.
	implied := s.shell != nil && (wrong || errors.Is(err, cluster.ErrNotFound)) && impliedNoun(args[0], args[1:]) == "instance"
	if !implied && (!wrong || t.check(ctx, args) == nil) {
		return err
	}
	lines, problem := othertools.Dictionary{
		Root:  &cli.Command{Subcommands: app.Commands},
		Check: func(args []string) error { return t.check(ctx, args) },
		Find: func(flags []string, name string, kinds []string) ([]othertools.Thing, error) {
			return t.find(ctx, flags, name, kinds)
		},
	}.Translate(args)
	switch {
	case lines == nil && (problem == nil || implied && errors.Is(problem, cluster.ErrNotFound)):
		return err
	case problem != nil:
		return problem
	}
	for _, line := range lines {
		if text := othertools.Quote(line); !shell.MayHoldSecret(text) && !slices.Contains(line, "--env") {
			display.Note(streams.Err, "running `"+text+"`"+othertools.Caveat(line))
		}
		_, app, hints := t()
		if err := terminal.Execute(ctx, app, line, streams, hints); err != nil {
			return err
		}
	}
	return nil
}

func (t tree) check(ctx context.Context, args []string) error {
	_, app, hints := t()
	return terminal.Check(ctx, app, args, hints)
}

// find is othertools.Dictionary.Find. It runs as a command, to connect as any other does.
func (t tree) find(ctx context.Context, flags []string, name string, kinds []string) (things []othertools.Thing, err error) {
	s, app, hints := t()
	app.Commands = []*cli.Command{{Name: "find", Action: func(run *cli.Context) error {
		if kind := kinds[0]; slices.Contains([]string{"declared", "file", "path"}, kind) {
			if s.hasLocally(run, kind, name) {
				things = append(things, othertools.Thing{Kind: kind, Name: name})
			}
			return nil
		}
		return s.user(func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) (err error) {
			things, err = s.thingsNamed(ctx, c, name, kinds)
			return err
		})(run)
	}}}
	quiet := terminal.Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard}
	err = terminal.Execute(ctx, app, append(flags, "find"), quiet, hints)
	return things, err
}

// hasLocally reports whether a name is one of the kinds of othertools.Thing that need no cluster.
func (s *session) hasLocally(run *cli.Context, kind, name string) bool {
	if kind == "declared" {
		return s.compose().Declares(run, name)
	}
	if directory, err := s.host.Getwd(); err == nil && !filepath.IsAbs(name) {
		name = filepath.Join(directory, name)
	}
	if kind == "file" {
		isCompose, _ := peekCompose(name, nil) // what cannot be read is none
		return isCompose
	}
	info, err := filekind.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// thingsNamed returns the resources of these kinds that have a name. If there is none, the error
// suggests other names.
func (s *session) thingsNamed(ctx context.Context, c *client.Client, name string, kinds []string) (things []othertools.Thing, err error) {
	kinds = unique(lists.Map(kinds, strings.NewReplacer("compose", "service").Replace))
	for _, kind := range kinds {
		item, err := nounOf(kind).Get(c, ctx, name)
		thing := othertools.Thing{Kind: kind, Name: name}
		if service, ok := item.(api.Service); ok && project.IsCompose(service) {
			thing.Local, thing.Project = nouns.LocalName(service), service.Project
		}
		switch {
		case err == nil:
			things = append(things, thing)
		case !errors.Is(err, cluster.ErrNotFound):
			return nil, err
		}
	}
	if slices.Contains(kinds, "service") {
		if service, found := s.localService(ctx, c, name); found && service.Name != name {
			things = append(things, othertools.Thing{Kind: "service", Name: service.Name, Local: name})
		}
	}
	if len(things) == 0 {
		return nil, s.nothingNamed(ctx, c, name, kinds)
	}
	return things, nil
}

// nothingNamed is the error for a name that no resource of these kinds has.
func (s *session) nothingNamed(ctx context.Context, c *client.Client, name string, kinds []string) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var known []string
	for _, kind := range kinds {
		names, _ := nounOf(kind).names(ctx, c) // only for the hint
		known = append(known, names...)
	}
	if p := s.localProject(ctx, c); p != nil && slices.Contains(kinds, "service") {
		known = append(known, lists.Map(p.Services, nouns.LocalName)...)
	}
	return withNearest(cluster.NotFound(strings.Join(kinds, " or "), name), name, known, kinds[0])
}
