package cli

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) snapshot() *cli.Command {
	return &cli.Command{
		Name: "snapshot", Aliases: []string{"snapshots"}, Usage: "Create and restore snapshots of an instance",
		UsageText: `  ccloudvm snapshot create vm1 before-upgrade
  ccloudvm stop vm1 && ccloudvm snapshot restore vm1 before-upgrade && ccloudvm start vm1`,
		Subcommands: []*cli.Command{c.createSnapshot(), c.listSnapshots(), c.restoreSnapshot(), c.deleteSnapshot()},
	}
}

func (c *command) createSnapshot() *cli.Command {
	return &cli.Command{
		Name: "create", ArgsUsage: "[NAME] [SNAPSHOT]", Usage: "Create a snapshot; the instance may be running",
		UsageText: "  ccloudvm snapshot create vm1 before-upgrade", BashComplete: c.completeInstance,
		Description: "A snapshot holds the disk, but not the contents of memory. That of a running instance is\ncrash-consistent: it has everything that programs had written.",
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name, snapshot, err := inOne(run.Args().Slice(), m)
			if err != nil {
				return err
			}
			if snapshot, err = m.TakeSnapshot(run.Context, name, snapshot); err == nil {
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
		Action: c.on(func(run *cli.Context, m *instance.Manager, name string) error {
			list, err := m.Snapshots(run.Context, name)
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, list, []terminal.Column[instance.Snapshot]{
				{Title: "name", Value: func(s instance.Snapshot) string { return s.Name }},
				{Title: "created", Value: func(s instance.Snapshot) string { return s.Created.Format("2006-01-02 15:04:05") }},
			})
		}),
	})
}

func (c *command) restoreSnapshot() *cli.Command {
	return &cli.Command{
		Name: "restore", ArgsUsage: "[NAME] SNAPSHOT", Usage: "Return a stopped instance to a snapshot",
		UsageText: "  ccloudvm snapshot restore vm1 before-upgrade", BashComplete: c.completeSnapshot,
		Description: "Restores the disk, its size, the CPUs and the memory size. The disk's current content is lost,\nunless another snapshot has it. An instance with --copy always gets such a snapshot.",
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name, snapshot, err := inOne(run.Args().Slice(), m)
			if err == nil && run.NArg() == 1 && snapshot != "" {
				err = c.confirm(run, m, "Replace the disk contents of %s with this snapshot?", name)
			}
			if err != nil {
				return err
			}
			return m.RestoreSnapshot(run.Context, name, snapshot)
		}),
	}
}

func (c *command) deleteSnapshot() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, ArgsUsage: "[NAME] SNAPSHOT", Usage: "Delete a snapshot without changing the disk",
		UsageText: "  ccloudvm snapshot delete vm1 before-upgrade", BashComplete: c.completeSnapshot,
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			name, snapshot, err := inOne(run.Args().Slice(), m)
			if err == nil && run.NArg() == 1 && snapshot != "" {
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
			list, _ := m.Snapshots(run.Context, name)
			for _, s := range list {
				names = append(names, s.Name)
			}
		}
		return names
	})
}
