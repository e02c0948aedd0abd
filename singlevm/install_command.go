package singlevm

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/wait"
)

// engineStart is how long the Docker Engine may take to answer for the first time.
const engineStart = time.Minute

func (c *commands) install() *cli.Command {
	var tests, ceph, linters, browser, firefox, ansible, noStart bool
	installer := packages.Installer{In: c.streams.In, Out: c.streams.Err}
	return &cli.Command{
		Name: "install", Usage: "Install the packages that a cluster needs, and start the Docker Engine",
		UsageText: "  singlevm install --dry-run",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "tests", Destination: &tests, Usage: "also install what building and testing ciao needs"},
			&cli.BoolFlag{Name: "ceph", Destination: &ceph, Usage: "also install Ceph, for setup --ceph and for tests"},
			&cli.BoolFlag{Name: "linters", Destination: &linters, Usage: "also install the linters for ciao's scripts"},
			&cli.BoolFlag{Name: "browser", Destination: &browser, Usage: "also install Chromium, for the tests of the web UI"},
			&cli.BoolFlag{Name: "firefox", Destination: &firefox, Usage: "also install Firefox, for the tests of the web UI"},
			&cli.BoolFlag{Name: "ansible", Destination: &ansible, Usage: "also install Ansible, for the test of its example"},
			&cli.BoolFlag{Name: "no-start", Destination: &noStart, Usage: "do not start the Docker Engine"},
			&cli.BoolFlag{Name: "dry-run", Destination: &installer.DryRun, Usage: "only print what would be done"},
		},
		Action: func(run *cli.Context) error {
			purpose := packages.Cluster | packages.Machines
			if tests {
				purpose |= packages.Tests
			}
			if linters {
				purpose |= packages.Linters
			}
			if browser {
				purpose |= packages.Browser
			}
			if ceph {
				purpose |= packages.Ceph
			}
			needs := packages.For(purpose)
			if ansible {
				needs = append(needs, packages.AnsibleNeed())
			}
			if firefox {
				needs = append(needs, packages.FirefoxNeed())
			}
			if err := installer.Install(run.Context, needs); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
			}
			if noStart {
				return nil
			}
			return startEngine(run.Context, installer)
		},
	}
}

// startEngine starts the Docker Engine unless it answers: by systemd, which also starts it after a
// reboot, or else apart from this process.
func startEngine(ctx context.Context, installer packages.Installer) error {
	if engineAnswers(ctx) {
		return nil
	}
	start, log := []string{"systemctl", "enable", "--now", "docker"}, "`journalctl -u docker`"
	if !supervise.SystemdRuns() {
		start = []string{"sh", "-c", `PATH="$PATH:/usr/sbin:/sbin" setsid dockerd >>/var/log/dockerd.log 2>&1 </dev/null &`}
		log = "/var/log/dockerd.log"
	}
	if err := installer.AsRoot(ctx, start); err != nil || installer.DryRun {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, engineStart)
	defer cancel()
	for !engineAnswers(ctx) {
		if wait.Sleep(ctx, 200*time.Millisecond) != nil {
			return fmt.Errorf("%w: the Docker Engine does not answer after %v: %s says why", cluster.ErrUnavailable, engineStart, log)
		}
	}
	return nil
}

// engineAnswers asks as root, who always may.
func engineAnswers(ctx context.Context) bool {
	words := packages.Root([]string{"docker", "version"})
	return exec.CommandContext(ctx, words[0], words[1:]...).Run() == nil
}
