package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// onServices returns a command for the named services of a project that is up, or for all.
func (m *composer) onServices(verb, usage string, flags []cli.Flag, do func(context.Context, *liveProject, []api.Service, terminal.Streams) error) *cli.Command {
	return &cli.Command{
		Name: verb, ArgsUsage: "[SERVICE…]", Usage: usage, UsageText: "  ciao compose " + verb + " web", Flags: flags,
		BashComplete: m.completeServices,
		Action: m.inProfiles(func(ctx context.Context, p *liveProject, args []string, streams terminal.Streams) error {
			selected, err := p.selected(args)
			switch {
			case err != nil:
				return err
			case len(p.services) == 0:
				return p.notUp()
			}
			if p.noteSkipped(streams.Err, verb); len(selected) == 0 {
				return nil
			}
			return do(ctx, p, selected, streams)
		}),
	}
}

func (m *composer) stop() *cli.Command {
	return m.onServices("stop", "Stop services; they keep their files and ports", nil, func(ctx context.Context, p *liveProject, selected []api.Service, streams terminal.Streams) error {
		for _, layer := range stopOrder(selected) {
			if err := p.stop(ctx, layer, false); err != nil {
				return err
			}
			for _, s := range where(layer, func(s api.Service) bool { return s.State != api.ServiceEnded }) {
				fmt.Fprintf(streams.Err, "%s: stopped\n", composeName(s))
			}
		}
		return nil
	})
}

// stopOrder splits services, given in start order, into layers. Dependents come before their
// dependencies.
func stopOrder(all []api.Service) (layers [][]api.Service) {
	depth := map[string]int{}
	for _, s := range slices.Backward(all) {
		for _, d := range s.DependsOn {
			depth[d.Service] = max(depth[d.Service], depth[s.Name]+1)
		}
		for len(layers) <= depth[s.Name] {
			layers = append(layers, nil)
		}
		layers[depth[s.Name]] = append(layers[depth[s.Name]], s)
	}
	return layers
}

// stop stops the instances of services, and waits for that. With again, completed instances are
// stopped, too, so that they run again at the next up.
func (p *liveProject) stop(ctx context.Context, selected []api.Service, again bool) error {
	var stopping []api.Instance
	for _, s := range selected {
		for _, i := range p.instances[s.Name] {
			if completed(i) && !again || i.Desired == cluster.WantDeleted {
				continue
			}
			if _, err := p.client.StopInstance(ctx, i.ID); unlessGone(err) != nil {
				return err
			}
			stopping = append(stopping, i)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(cluster.MaxStopGrace)+time.Minute)
	defer cancel()
	_, err := p.client.Wait(ctx, stopping, client.Inactive, nil)
	return err
}

func (m *composer) start() *cli.Command {
	var timeout time.Duration
	flags := append(ignoredFlags("wait"), waitTimeoutFlag(&timeout))
	return m.onServices("start", "Start stopped or failed services, and wait for them", flags, func(ctx context.Context, p *liveProject, selected []api.Service, streams terminal.Streams) error {
		w := newProjectWatch(p, streams.Err)
		for _, s := range p.withDependencies(selected) {
			w.expect(s.Name, s.Revision, false)
		}
		_, err := w.wait(ctx, timeout)
		return err
	})
}

// withDependencies adds the services that these depend on, directly or through others.
func (p *liveProject) withDependencies(selected []api.Service) (all []api.Service) {
	needed := namesOf(selected, services.Name)
	for _, s := range slices.Backward(p.services) {
		if slices.Contains(needed, s.Name) {
			all = append(all, s)
			needed = append(needed, namesOf(s.DependsOn, func(d cluster.Dependency) string { return d.Service })...)
		}
	}
	return all
}

func (m *composer) restart() *cli.Command {
	var timeout time.Duration
	var request api.RestartService
	flags := []cli.Flag{
		&cli.BoolFlag{Name: "pull", Destination: &request.Pull, Usage: "pull the images again, and replace the instances"},
		forceFlag(&request.Force), waitTimeoutFlag(&timeout),
	}
	return m.onServices("restart", "Restart services, and wait for them", flags, func(ctx context.Context, p *liveProject, selected []api.Service, streams terminal.Streams) error {
		w := newProjectWatch(p, streams.Err)
		for _, s := range selected {
			restarted, err := p.client.RestartService(ctx, s.ID, request)
			if err != nil {
				return fmt.Errorf("restart %s: %w", composeName(s), err)
			}
			w.expect(s.Name, restarted.Revision, false)
			// Without this, a restart that finishes before the first poll prints nothing.
			w.show(s, "restarting", false)
		}
		_, err := w.wait(ctx, timeout)
		return err
	})
}
