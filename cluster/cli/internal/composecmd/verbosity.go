package composecmd

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// verbosity has the flags that reduce the progress output. Notes and warnings are always printed.
type verbosity struct {
	ansi, progress        string
	quietPull, quietBuild bool
}

// choiceFlag returns a hidden flag that takes one of several words.
func choiceFlag(name string, into *string, choices ...string) cli.Flag {
	return &cli.StringFlag{Name: name, Hidden: true, Destination: into, Action: func(_ *cli.Context, value string) error {
		if !slices.Contains(choices, value) {
			return terminal.Usage("--%s %q is not supported; use one of: %s", name, value, strings.Join(choices, ", "))
		}
		return nil
	}}
}

// flags returns those of the commands that pull and build.
func (v *verbosity) flags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "quiet-pull", Destination: &v.quietPull, Hidden: true},
		&cli.BoolFlag{Name: "quiet-build", Destination: &v.quietBuild, Hidden: true},
	}
}

func (v *verbosity) quiet() bool { return v.progress == "quiet" }

// notTerminal hides that a writer is a terminal, which turns off progress lines and cut cells.
type notTerminal struct{ io.Writer }

// apply keeps an action from drawing progress lines, if the flags ask for that.
func (v *verbosity) apply(do Action) Action {
	return func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		if v.ansi == "never" || v.progress == "plain" || v.quiet() {
			streams.Err = notTerminal{streams.Err}
		}
		return do(ctx, c, args, streams)
	}
}

// applyToBuilds makes Docker print the output of a build only if the build fails.
func (v *verbosity) applyToBuilds(files *compose.Project) {
	if v.quietBuild || v.quiet() {
		for n := range files.Builds {
			files.Builds[n].Flags = append(files.Builds[n].Flags, "--quiet")
		}
	}
}

// filter drops the progress events that the flags turn off.
func (v *verbosity) filter(next deploy.Observer) deploy.Observer {
	if v.quiet() {
		return withoutProgress(next)
	}
	return func(event deploy.Event) {
		if e, ok := event.(project.Starting); ok && v.quietPull {
			e.Pulls = nil
			event = e
		}
		next(event)
	}
}
