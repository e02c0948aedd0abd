package composecmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

type servicesAction func(context.Context, *project.Project, []api.Service, terminal.Streams) error

// onServices returns a command for the named services of a project that is up, or for all.
func (m *composer) onServices(verb, usage string, flags []cli.Flag, do servicesAction) *cli.Command {
	return m.onAny(verb, usage, flags, true, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		switch {
		case len(p.Services) == 0:
			return p.NotUp()
		case len(selected) == 0:
			return nil
		}
		return do(ctx, p, selected, streams)
	})
}

// onExisting is like onServices, but skips services that exist only in the files, as Docker does.
// If -p alone names a project that is down, the command fails, because the name may be misspelt.
func (m *composer) onExisting(verb, usage string, flags []cli.Flag, do servicesAction) *cli.Command {
	return m.onAny(verb, usage, flags, false, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		switch {
		case len(p.Services) == 0 && m.onlyName():
			return p.NotUp()
		case len(selected) == 0:
			display.Note(streams.Err, "there is no container to "+verb+"; `ciao compose up` creates them")
			return nil
		}
		return do(ctx, p, selected, streams)
	})
}

// onAny is onServices for a project that may be down. Unless strict is set, it skips the named
// services that are only in the files.
func (m *composer) onAny(verb, usage string, flags []cli.Flag, strict bool, do servicesAction) *cli.Command {
	command := &cli.Command{
		Name: verb, ArgsUsage: "[SERVICE…]", Usage: usage, UsageText: "  ciao compose " + verb + " web", Flags: flags,
		BashComplete: m.completeServices,
	}
	command.Action = func(run *cli.Context) error {
		return m.inProfiles(func(ctx context.Context, p *project.Project, args []string, streams terminal.Streams) error {
			names := args
			if !strict {
				names = lists.Filter(args, func(name string) bool {
					return slices.Contains(lists.Map(p.Services, nouns.LocalName), name) || !m.declares(run, name)
				})
			}
			selected, err := p.Select(names)
			if err != nil {
				return err
			}
			if p.NoteSkipped(verb); len(names) == 0 && len(args) > 0 {
				selected = nil
			}
			if len(args) == 0 && m.files != nil && !m.orphans {
				selected = p.SkipOrphans(selected, m.files, verb)
			}
			return do(ctx, p, selected, streams)
		})(run)
	}
	return command
}

// declares reports whether the files have a service.
func (m *composer) declares(run *cli.Context, name string) bool {
	files := m.outline(run)
	return files != nil && slices.ContainsFunc(files.Files.Services, func(s config.Service) bool { return s.Aliases[0] == name })
}

func (m *composer) stop() *cli.Command {
	var grace *time.Duration
	flags := []cli.Flag{graceFlag(&grace)}
	const usage = "Stop services; they keep their files and ports"
	return m.onExisting("stop", usage, flags, func(ctx context.Context, p *project.Project, selected []api.Service, _ terminal.Streams) error {
		return p.Stop(ctx, selected, grace)
	})
}

func (m *composer) start() *cli.Command {
	var timeout time.Duration
	flags := []cli.Flag{waitTimeoutFlag(&timeout)}
	var line *cli.Context
	const usage = "Start stopped, failed or completed services, and wait for them"
	command := m.onServices("start", usage, flags, func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
		return p.StartWith(ctx, selected, m.mounts(line, p), timeout)
	})
	command.Before = func(run *cli.Context) error { line = run; return nil }
	return command
}

func (m *composer) restart() *cli.Command {
	var o project.RestartOptions
	var alone bool
	var line *cli.Context
	flags := []cli.Flag{
		&cli.BoolFlag{Name: "no-deps", Destination: &alone, Usage: "leave out the dependents that have restart: true"},
		&cli.BoolFlag{Name: "pull", Destination: &o.Pull, Usage: "pull the images again, and replace the instances"},
		&cli.BoolFlag{Name: "force", Destination: &o.Force, Usage: "allow discarding data that is on no volume, such as a VM's root disk"},
		graceFlag(&o.Grace), waitTimeoutFlag(&o.Timeout),
	}
	command := m.onExisting("restart", "Restart services with their current mounted files, and wait for them", flags,
		func(ctx context.Context, p *project.Project, selected []api.Service, streams terminal.Streams) error {
			o.Incidental, o.Supply.Progress, o.Supply.Meter = m.onlyName(), streams.Err, display.NewProgress(streams.Err)
			if o.Load = m.mounts(line, p).Load; !alone && !m.onlyName() && line.Args().Present() {
				selected = p.WithFollowers(selected, m.outline(line))
			}
			return p.Restart(ctx, selected, o)
		})
	command.Before = func(run *cli.Context) error {
		if o.Pull && run.IsSet("timeout") {
			return terminal.Usage("use either --pull or --timeout")
		}
		line = run
		return nil
	}
	return command
}

// mounts returns the mounted files for a command that applies no Compose file. The stored source
// says which they are, because such a command usually lacks the -f and --env-file of up. They count
// only in the project's own directory, because another checkout may have older code.
func (m *composer) mounts(run *cli.Context, p *project.Project) project.Mounts {
	log := terminal.StreamsOf(run).Err
	mounts := project.Mounts{Incidental: true, Supply: supply.Options{Progress: log, Meter: display.NewProgress(log)}}
	mounts.Load = func(services []string) (*compose.Project, error) {
		options, err := m.options(run, services)
		if err != nil || p.Directory == "" {
			return nil, err
		}
		options.NoDeps, options.Stdin = true, strings.NewReader("") // the input is the command's
		switch deployed, err := p.Client.SourceFiles(run.Context, p.Name); {
		case err == nil && deployed.Stored && deployed.Format == cluster.SourceCompose:
			options = options.AsDeployed(deployed.Content, p.Directory)
		case err != nil && !errors.Is(err, cluster.ErrNotFound) && !errors.Is(err, errors.ErrUnsupported):
			return nil, err
		}
		files, err := terminal.Interruptible(run.Context, func() (*compose.Project, error) { return compose.Load(run.Context, options) })
		if errors.Is(err, compose.ErrNoFile) {
			return nil, nil
		}
		return files, err
	}
	return mounts
}
