package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/project"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// changing is the category of the commands that copy or change an instance.
const changing = "Clone, rename and edit instances"

func (c *command) clone() *cli.Command {
	var start bool
	var count int
	var o instance.CloneOptions
	return &cli.Command{
		Name: "clone", Aliases: []string{"fork"}, ArgsUsage: "NAME [COPY]", Usage: "Copy an instance or a snapshot; a running one is forked", Category: changing,
		UsageText: `  ccloudvm clone vm1 vm2                # runs on from this moment, if vm1 is running
  ccloudvm clone vm1:seeded try --count 3  # try-1, try-2 and try-3, from the snapshot "seeded"`,
		BashComplete: c.completeInstance,
		Description: `The copy has the same disk and hardware, and its own name, addresses, SSH keys, machine-id and
random seed. Ports bound to an explicit host address stay with the original.

A copy of a running or suspended instance, or of a snapshot with memory, is a fork: its programs
keep running, and still have the keys that they had in memory. Any other copy is stopped.`,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "count", Value: 1, Destination: &count, Usage: "make this `NUMBER` of copies"},
			&cli.BoolFlag{Name: "disk-only", Destination: &o.DiskOnly, Usage: "copy the disk without the memory"},
			&cli.BoolFlag{Name: "start", Destination: &start, Usage: "boot a copy that is stopped"},
		},
		Action: c.with(func(run *cli.Context, m *instance.Manager) (err error) {
			if err := checkCount(count); err != nil {
				return err
			}
			var from string
			if from, o.Snapshot, err = resolveState(m, run.Args().First()); err != nil {
				return err
			}
			for i := range count {
				name := run.Args().Get(1)
				if name != "" && run.IsSet("count") {
					name = fmt.Sprint(name, "-", i+1)
				}
				o.Names = append(o.Names, name)
			}
			made, err := m.Clone(run.Context, from, o)
			errs := make([]error, len(made))
			var group sync.WaitGroup
			for i, one := range made {
				group.Go(func() { errs[i] = c.cloned(run.Context, m, one, start, len(made) == 1) })
			}
			group.Wait()
			for i, one := range made {
				if errs[i] == nil {
					fmt.Fprintln(c.streams.Out, one.Name)
				}
			}
			return errors.Join(err, errors.Join(errs...))
		}),
	}
}

// resolveState parses NAME[:SNAPSHOT].
func resolveState(m *instance.Manager, word string) (name, snapshot string, err error) {
	name, snapshot, found := strings.Cut(word, ":")
	if found && snapshot == "" {
		return "", "", terminal.Usage("%s: name a snapshot after the colon, or leave the colon out", terminal.Quote(word))
	}
	name, err = m.Resolve(name)
	return name, snapshot, err
}

// cloned boots a new clone if that is wanted, and says how to reach it.
func (c *command) cloned(ctx context.Context, m *instance.Manager, made ccloudvm.Instance, start, alone bool) (err error) {
	if made.State == ccloudvm.StateRunning {
		urls, err := project.URLs(ctx, m, made)
		if c.say("%s", strings.TrimSuffix(made.Name+" is running: "+strings.Join(urls, " "), ": ")); err != nil {
			c.say("warning: cannot list the ports of %s: %v", made.Name, err)
		}
	} else if start {
		err = c.watch(&several{alone: alone}, made.Name, func(report instance.Report) (ccloudvm.Instance, error) {
			return m.Start(ctx, made.Name, state.Overrides{}, report)
		})
	}
	if made.Remote != "" {
		c.say("%s has its own git remote: `git fetch %s` gets its commits.", made.Name, made.Remote)
	}
	return err
}

func (c *command) rename() *cli.Command {
	return &cli.Command{
		Name: "rename", Aliases: []string{"mv"}, ArgsUsage: "NAME NEW-NAME", Usage: "Rename a stopped instance", Category: changing,
		UsageText: "  ccloudvm rename vm1 web", BashComplete: c.completeInstance,
		Description: "The guest's host name changes at its next start.",
		Action: c.on(func(run *cli.Context, m *instance.Manager, name string) error {
			return m.Rename(run.Context, name, run.Args().Get(1))
		}),
	}
}
