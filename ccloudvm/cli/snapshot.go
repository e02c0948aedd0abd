package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) snapshot() *cli.Command {
	return &cli.Command{
		Name: "snapshot", Aliases: []string{"snapshots"}, Usage: "Create and restore snapshots of an instance",
		UsageText: `  ccloudvm snapshot create --memory vm1 before-upgrade
  ccloudvm snapshot restore vm1 before-upgrade`,
		Subcommands: []*cli.Command{c.createSnapshot(), c.listSnapshots(), c.restoreSnapshot(), c.deleteSnapshot()},
	}
}

func (c *command) createSnapshot() *cli.Command {
	var memory bool
	return &cli.Command{
		Name: "create", ArgsUsage: "[NAME] [SNAPSHOT]", Usage: "Create a snapshot; the instance may be running",
		UsageText: "  ccloudvm snapshot create vm1 before-upgrade", BashComplete: c.completeInstance,
		Description: `A snapshot holds the disk. That of a running instance is crash-consistent: it has everything that
programs had written. With --memory it also holds the running programs, unless one uses a mount.`,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "memory", Destination: &memory, Usage: "also save the memory; the guest pauses meanwhile"}},
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name, snapshot, err := inOne(run.Args().Slice(), m)
			if err != nil {
				return err
			}
			if snapshot, err = m.TakeSnapshot(run.Context, name, snapshot, memory); err == nil {
				fmt.Fprintln(c.streams.Out, snapshot)
			}
			return err
		}),
	}
}

func (c *command) listSnapshots() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "list", Aliases: []string{"ls"}, ArgsUsage: "[NAME]", Usage: "List the snapshots of an instance",
		UsageText: "  ccloudvm snapshot list vm1", BashComplete: c.completeInstance,
		Action: c.on(func(_ *cli.Context, m *instance.Manager, name string) error {
			list, err := m.Snapshots(name)
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, list, []terminal.Column[instance.Snapshot]{
				{Title: "name", Value: func(s instance.Snapshot) string { return s.Name }},
				{Title: "created", Value: func(s instance.Snapshot) string { return s.Created.Format("2006-01-02 15:04:05") }},
				{Title: "holds", Value: func(s instance.Snapshot) string {
					return map[bool]string{false: "disk", true: "disk and memory"}[s.Memory]
				}},
			})
		}),
	})
}

func (c *command) restoreSnapshot() *cli.Command {
	return &cli.Command{
		Name: "restore", ArgsUsage: "[NAME] SNAPSHOT", Usage: "Return an instance to a snapshot",
		UsageText: "  ccloudvm snapshot restore vm1 before-upgrade", BashComplete: c.completeSnapshot,
		Description: `Restores the disk, its size, the CPUs and the memory size. A snapshot with memory also restores the
running programs; for any other, stop the instance first. The present state is lost, unless another
snapshot has it. An instance with --copy gets such a snapshot if it may have unfetched work.`,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name, snapshot, err := inOne(run.Args().Slice(), m)
			if err == nil && run.Args().First() == snapshot && run.NArg() == 1 && snapshot != "" {
				err = c.confirm(run, m, "Replace the disk contents of %s with this snapshot?", name)
			}
			if err != nil {
				return err
			}
			if err := m.RestoreSnapshot(run.Context, name, snapshot); err != nil {
				return err
			}
			if _, suspended := m.Layout.Suspension(name); suspended {
				c.say("%s is suspended: `ccloudvm resume %[1]s` continues its programs.", name)
			}
			return nil
		}),
	}
}

func (c *command) deleteSnapshot() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, ArgsUsage: "[NAME] SNAPSHOT", Usage: "Delete a snapshot without changing the disk",
		UsageText: "  ccloudvm snapshot delete vm1 before-upgrade", BashComplete: c.completeSnapshot,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name, snapshot, err := inOne(run.Args().Slice(), m)
			if err == nil && run.Args().First() == snapshot && run.NArg() == 1 && snapshot != "" {
				err = c.confirm(run, m, "Delete this snapshot of %s?", name)
			}
			if err != nil {
				return err
			}
			return m.DeleteSnapshot(run.Context, name, snapshot)
		}),
	}
}

// inOne parses [NAME] WORD. NAME is optional if there is only one instance. word is empty if the
// only argument names an instance.
func inOne(words []string, m *instance.Manager) (name, word string, err error) {
	if len(words) == 1 {
		words = strings.SplitN(words[0], ":", 2) // as clone takes it
	}
	names, err := m.Layout.Names()
	switch {
	case err != nil:
		return "", "", err
	case len(words) == 2 || len(words) == 1 && slices.Contains(names, words[0]):
		name, word = words[0], append(words, "")[1]
	case len(words) == 1:
		word = words[0]
	}
	name, err = m.Resolve(name)
	return name, word, err
}

// completeSnapshot offers instances, and then the snapshots of the one that was named.
func (c *command) completeSnapshot(run *cli.Context) {
	c.complete(run, func(m *instance.Manager) (names []string) {
		if run.NArg() == 0 {
			names, _ = m.Layout.Names() // as in completeInstance
		}
		if name, err := m.Resolve(run.Args().First()); err == nil {
			list, _ := m.Snapshots(name)
			for _, s := range list {
				names = append(names, s.Name)
			}
		}
		return names
	})
}
