package singlevm

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/sudo"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *commands) setup() *cli.Command {
	var build bool
	var names []string
	return &cli.Command{
		Name: "setup", Usage: "Start or update the cluster; daemons restart if their binary has changed",
		UsageText: "  singlevm setup --nodes 3",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Destination: &c.config.Nodes, Usage: fmt.Sprintf("`NUMBER` of nodes, at most %d (default: the current number, or 1)", MaxNodes)},
			&cli.IntFlag{Name: "controllers", Destination: &c.config.Controllers, Usage: "`NUMBER` of nodes that run a controller: 1, 3 or 5"},
			&cli.BoolFlag{Name: "full", Destination: &c.config.Full, Usage: "with image and workload " + debianImage + "; the first build takes minutes"},
			&cli.BoolFlag{Name: "ingress", Usage: "serve routes such as shop.localhost, on ports 80 and 443 of localhost"},
			&cli.BoolFlag{Name: "ceph", Destination: &c.config.Ceph, Usage: "start a small Ceph, and store new volumes in it"},
			&cli.StringFlag{Name: "storage", Destination: &c.config.Storage, Usage: "use an existing Ceph: `FILE` has the cluster file's section \"storage:\""},
			&cli.Float64Flag{Name: "time-scale", Destination: &c.config.TimeScale, Usage: "multiply the main timeouts by this `NUMBER` (default 1, or 5 if emulated)"},
			terminal.Repeated(&cli.StringFlag{Name: "api-name", Usage: "additional host `NAME` or address of the API"}, &names),
			&cli.StringFlag{Name: "web-url", Destination: &c.config.WebURL, Usage: "let users log in to the web UI at `URL`, such as http://localhost:8893"},
			&cli.StringFlag{Name: "placement", Destination: &c.config.Placement, Usage: "`POLICY`: " + cluster.PlacementChoices},
			&cli.BoolFlag{Name: "memory-store", Usage: "keep the state in memory: a restart deletes all instances"},
			&cli.BoolFlag{Name: "build", Destination: &build, Usage: "first run make build in the current directory"},
		},
		Action: func(run *cli.Context) error {
			// which is what the program takes where nothing is asked for
			if run.IsSet("nodes") && c.config.Nodes == 0 {
				return badNodes(0)
			}
			if run.IsSet("controllers") && c.config.Controllers == 0 {
				return badControllers(0)
			}
			if run.IsSet("memory-store") {
				c.config.MemoryStore = new(run.Bool("memory-store"))
			}
			if run.IsSet("ingress") {
				c.config.Ingress = new(run.Bool("ingress"))
			}
			c.config.APINames = names
			if build {
				if err := c.build(run.Context); err != nil {
					return err
				}
			}
			return c.asRoot(setupAndTell)(run)
		},
	}
}

// build builds the programs from the sources in the current directory.
func (c *commands) build(ctx context.Context) error {
	if !exists("Makefile") || !exists("go.mod") {
		return terminal.Usage("--build must be run in a checkout of ciao")
	}
	// sudo has reset PATH, so Go may be only on the one that the caller's profile sets.
	const script = `PATH=$0:$PATH:/usr/local/go/bin exec make build`
	build := sudo.AsCaller(exec.CommandContext(ctx, "bash", "--login", "-c", script, os.Getenv("PATH")))
	build.Stdout, build.Stderr = c.streams.Err, c.streams.Err
	if err := build.Run(); err != nil {
		return fmt.Errorf("build: %w", err)
	}
	return nil
}

func setupAndTell(run *cli.Context, s *Setup) error {
	start := time.Now()
	if err := s.Run(run.Context); err != nil {
		return err
	}
	s.progress.say("Virtual machines: %s", s.known(run.Context))
	s.progress.say("The cluster is running (%.1f s). Next steps:\n%s", time.Since(start).Seconds(), s.layout.nextSteps())
	if exists(s.layout.ingressFile()) {
		s.progress.say("To serve a service at http://NAME.localhost, run\n  ciao update service SERVICE --host NAME.localhost")
	}
	web := fmt.Sprintf("To open the web UI, run\n  eval \"$(%s)\" && ciao web\n%s", s.layout.userCommand("env"), s.layout.webNode().member().DescribeWeb())
	s.progress.say("%s", strings.TrimSpace(web))
	return nil
}
