package composecmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func pullPolicyFlag(into *string) cli.Flag {
	return &cli.StringFlag{
		Name:        "pull",
		Destination: into,
		Usage:       "when to pull images: `POLICY` is always, missing or never",
		Action: func(_ *cli.Context, policy string) error {
			if !slices.Contains([]string{"", "policy", "always", "missing", "never"}, policy) {
				return terminal.Usage("--pull %q: write always, missing or never", policy)
			}
			return nil
		},
	}
}

// imageFlags are the flags that pull and build share.
type imageFlags struct{ quiet, dependencies bool }

func (f *imageFlags) flags(dependencies string) []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: dependencies, Destination: &f.dependencies, Usage: "include the dependencies of the named services"},
		&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Destination: &f.quiet, Usage: "print only errors"},
	}
}

// onImages returns the action of a command that needs the files, and changes only images.
func (m *composer) onImages(f *imageFlags, do func(context.Context, *project.Project, *compose.Project, supply.Options) error) cli.ActionFunc {
	return func(run *cli.Context) error {
		m.flags.NoDeps = !f.dependencies
		files, err := m.load(run, run.Args().Slice())
		if err != nil {
			return err
		}
		return m.Connected(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			log := streams.Err
			if f.quiet || m.verbosity.quiet() {
				log = io.Discard
			}
			p, err := m.find(ctx, c, files.Identity, log)
			if err == nil {
				err = p.CheckDirectory()
			}
			if err != nil {
				return err
			}
			return do(ctx, p, files, supply.Options{Progress: log, Meter: display.NewProgress(log)})
		})(run)
	}
}

func (m *composer) pull() *cli.Command {
	var shared imageFlags
	var o project.PullOptions
	return &cli.Command{
		Name: "pull", ArgsUsage: "[SERVICE…]", Usage: "Pull the images of services; the next up replaces those that have changed",
		UsageText: "  ciao compose pull && ciao compose up -d",
		Flags: slices.Concat(shared.flags("include-deps"), []cli.Flag{
			&cli.BoolFlag{Name: "ignore-pull-failures", Destination: &o.IgnoreFailures, Usage: "exit with 0 even if an image cannot be pulled"},
		}),
		BashComplete: m.completeFromFiles,
		Action: m.onImages(&shared, func(ctx context.Context, p *project.Project, files *compose.Project, options supply.Options) error {
			o.Supply = options
			return p.Pull(ctx, files, o)
		}),
	}
}

func (m *composer) build() *cli.Command {
	var shared imageFlags
	var arguments, agents []string
	var noCache, pull bool
	return &cli.Command{
		Name: "build", ArgsUsage: "[SERVICE…]", Usage: "Build and upload the images of services; the next up uses them",
		UsageText: "  ciao compose build --pull web && ciao compose up -d",
		Flags: slices.Concat(shared.flags("with-dependencies"), []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "build-arg", Usage: "set the build argument `NAME[=VALUE]`; may be repeated"}, &arguments),
			terminal.Repeated(&cli.StringFlag{Name: "ssh", Usage: "give builds an SSH agent or key, as `ID[=PATH]`, such as default"}, &agents),
			&cli.BoolFlag{Name: "no-cache", Destination: &noCache, Usage: "do not use the build cache"},
			&cli.BoolFlag{Name: "pull", Destination: &pull, Usage: "pull newer versions of the base images"},
		}),
		BashComplete: m.completeFromFiles,
		Action: m.onImages(&shared, func(ctx context.Context, p *project.Project, files *compose.Project, options supply.Options) error {
			for n := range files.Builds {
				b := &files.Builds[n]
				b.Args = withBuildArguments(b.Args, arguments)
				for _, agent := range agents {
					b.Flags = append(b.Flags, "--ssh="+agent)
				}
				if noCache {
					b.Flags = append(b.Flags, "--no-cache")
				}
				if pull {
					b.Flags = append(b.Flags, "--pull")
				}
			}
			changes, err := supply.Build(ctx, p.Client, files, options)
			if err != nil {
				return err
			}
			if len(changes) == 0 {
				display.Note(options.Progress, "none of these services has a build")
			}
			for _, change := range changes {
				result := "uploaded; the next up uses it"
				if change.Result == api.PutUnchanged {
					result = "unchanged"
				}
				fmt.Fprintf(options.Progress, "image %s: %s\n", change.Name, result)
			}
			return nil
		}),
	}
}

// withBuildArguments adds NAME=VALUE arguments. As with Docker, a name without a value takes it
// from the environment, and is skipped if it is not set there.
func withBuildArguments(own map[string]string, arguments []string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, own)
	for _, argument := range arguments {
		name, value, set := strings.Cut(argument, "=")
		if !set {
			value, set = os.LookupEnv(name)
		}
		if set {
			all[name] = value
		}
	}
	return all
}
