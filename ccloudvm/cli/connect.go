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
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// standard is the workload that connect offers to create.
const standard = "debian-12"

func (c *command) connect() *cli.Command {
	var s session
	return &cli.Command{
		Name: "connect", Aliases: []string{"shell", "ssh"}, ArgsUsage: "[NAME]", Usage: "Open a shell in an instance", Category: entering,
		UsageText: `  ccloudvm connect vm1
  ccloudvm connect < script.sh`,
		Description: `Inside a mounted directory the shell starts in the same directory of the guest. On a terminal,
connect offers to start a stopped instance, or to create one if there is none. To run a single
command, use ` + "`ccloudvm run vm1 -- COMMAND`.",
		BashComplete: c.completeInstance,
		Flags:        s.flags(),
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
			s.tty = ok && terminal.Interactive(keys)
			dir, err := sharedDir(m, name)
			if err != nil {
				return err
			}
			env, err := variables(s.env)
			if err != nil {
				return err
			}
			return c.foreground(run.Context, m, name, guest.Command{Dir: dir, Env: env, Stdin: c.streams.In}, s)
		}),
	}
}

// offer asks whether to create or start an instance, if needed, and returns the name to connect to.
func (c *command) offer(ctx context.Context, m *instance.Manager, name string) (string, error) {
	p, _ := project.Current(m) // Resolve reports the error
	if names, err := m.Layout.Names(); err == nil && p == nil && len(names) == 0 && name == "" {
		if !c.agreed(ctx, "There are no instances yet. Create one from "+standard+"? It takes a minute or two.") {
			return name, nil
		}
		return c.made(ctx, m, state.CreateRequest{Workload: standard, Accelerator: "auto"})
	}
	resolved, err := m.Resolve(name)
	if err != nil {
		return name, nil // the caller reports the error
	}
	i, err := m.Get(ctx, resolved)
	off := i.State == ccloudvm.StateStopped || i.State == ccloudvm.StateSuspended
	if err != nil || !off || !c.agreed(ctx, fmt.Sprintf("%s is %s. Start it?", resolved, i.State)) {
		return name, nil
	}
	return resolved, c.watch(&several{alone: true}, resolved, func(report instance.Report) (ccloudvm.Instance, error) {
		return m.Start(ctx, resolved, state.Overrides{}, report)
	})
}

// agreed asks a yes/no question. The default is yes.
func (c *command) agreed(ctx context.Context, question string) bool {
	return c.answer(ctx, question+" [Y/n] ", true)
}

// answer reads yes or no. An empty line means byDefault.
func (c *command) answer(ctx context.Context, prompt string, byDefault bool) bool {
	fmt.Fprint(c.streams.Err, prompt)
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
		return word == "" && byDefault || word == "y" || word == "yes"
	case <-ctx.Done():
		return false
	}
}
