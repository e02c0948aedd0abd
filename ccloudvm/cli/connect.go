package cli

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// standard is the workload of an instance that is made for somebody who asked for a shell.
const standard = "debian-12"

func (c *command) connect() *cli.Command {
	return &cli.Command{
		Name: "connect", Aliases: []string{"shell", "ssh"}, ArgsUsage: "[NAME]", Usage: "Open a shell in an instance",
		UsageText: `  ccloudvm connect vm1
  ccloudvm connect < script.sh`,
		Description: `At a terminal it offers to start an instance that is stopped, and to create one where there is none.
A single command is run by ` + "`ccloudvm run vm1 -- COMMAND`.",
		BashComplete: c.completeInstance,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name := run.Args().First()
			if terminal.Attended(c.streams) {
				var err error
				if name, err = c.offer(run.Context, m, name); err != nil {
					return err
				}
			}
			name, err := m.Resolve(name)
			if err != nil {
				return err
			}
			keys, ok := c.streams.In.(*os.File)
			shell, interactive := guest.Command{Stdin: c.streams.In}, ok && terminal.Interactive(keys)
			if interactive { // scripts begin in the home directory, wherever they are called
				if shell.Dir, err = sharedDir(run.Context, m, name); err != nil {
					return err
				}
			}
			return c.inGuest(run.Context, m, name, shell, interactive)
		}),
	}
}

// offer proposes to make or start what is missing before somebody can enter it, and returns the
// instance's name, if it was made.
func (c *command) offer(ctx context.Context, m *instance.Manager, name string) (string, error) {
	if names, err := m.Names(); err == nil && len(names) == 0 && name == "" {
		if !c.agreed(ctx, "There is no instance yet. Create one of "+standard+"? It takes a minute or two.") {
			return name, nil
		}
		return c.made(ctx, m, instance.CreateRequest{Workload: standard, Accelerator: "auto"})
	}
	resolved, err := m.Resolve(name)
	if err != nil {
		return name, nil // which is told without a question
	}
	i, err := m.Get(ctx, resolved)
	off := i.State == ccloudvm.StateStopped || i.State == ccloudvm.StateSuspended
	if err != nil || !off || !c.agreed(ctx, fmt.Sprintf("%s is %s. Start it?", resolved, i.State)) {
		return name, nil
	}
	return resolved, c.watch(&several{alone: true}, resolved, func(report instance.Report) (ccloudvm.Instance, error) {
		return m.Start(ctx, resolved, instance.Overrides{}, report)
	})
}

// agreed asks a question whose answer is yes for who only presses the return key.
func (c *command) agreed(ctx context.Context, question string) bool {
	fmt.Fprint(c.streams.Err, question, " [Y/n] ")
	answer := make(chan string, 1)
	go func() {
		line, err := bufio.NewReader(c.streams.In).ReadString('\n')
		if err != nil {
			line = "no"
		}
		answer <- line
	}()
	select {
	case line := <-answer:
		word := strings.ToLower(strings.TrimSpace(line))
		return word == "" || word == "y" || word == "yes"
	case <-ctx.Done():
		return false
	}
}
