package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// backupFlag passes --backup to set, if it is given.
func backupFlag(set func(bool)) cli.Flag {
	return &cli.BoolFlag{Name: "backup", DisableDefaultText: true, Usage: "include it in backups; --backup=false excludes it",
		Action: func(_ *cli.Context, on bool) error { set(on); return nil }}
}

func (s *session) updateVolume() *cli.Command {
	var request api.ConfigureVolume
	var size string
	wait := waitFlags{wait: true}
	return s.output.For(&cli.Command{
		Name: "volume", ArgsUsage: "VOLUME", Usage: "Grow a volume, or exclude it from backups",
		UsageText:    "  ciao update volume data --size 20GiB\n  ciao update volume cache --backup=false",
		Description:  "A running VM sees the larger disk at once; grow its file system in the guest.",
		BashComplete: s.complete(volumes),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "size", Destination: &size, Usage: "new `SIZE`, such as 20GiB"},
			backupFlag(func(on bool) { request.Backup = &on }),
			wait.limit(5*time.Minute, "longest `TIME` to wait"),
		},
		Action: shown(s, user, detailsOf(nouns.Volumes), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (v api.Volume, err error) {
			if request.SizeMiB, err = parseSize(size); err != nil {
				return v, err
			}
			if request.SizeMiB == 0 && (size != "" || request.Backup == nil) {
				return v, terminal.Usage("give a --size above zero, or --backup")
			}
			if v, err = c.ConfigureVolume(ctx, args[0], request); err != nil || size == "" {
				return v, volumes.hint(ctx, c, args[0], err)
			}
			tell := func(reason string) { fmt.Fprintln(streams.Err, terminal.Printable("volume "+args[0]+": "+reason)) }
			return settled(ctx, wait, v, nil, func(ctx context.Context) (api.Volume, error) { return c.FollowGrowth(ctx, v, tell) })
		}),
	})
}

func (s *session) updateInstance() *cli.Command {
	var request api.ResizeInstance
	var restart bool
	var set, remove []string
	wait := waitFlags{wait: true}
	mib := func(name, usage string, into *int64) cli.Flag {
		return &cli.StringFlag{Name: name, Usage: usage, Action: func(_ *cli.Context, text string) (err error) {
			if *into, err = strconv.ParseInt(text, 10, 64); err != nil || *into < 1 {
				return terminal.Usage("--%s is %q; give a number of MiB above zero, such as 4096", name, text)
			}
			return nil
		}}
	}
	return s.output.For(&cli.Command{
		Name: "instance", ArgsUsage: "INSTANCE", Usage: "Change the vCPUs, memory, disk or labels of an instance",
		UsageText: "  ciao update instance db --vcpus 4 --memory-mib 4096\n  ciao update instance vm --disk-mib 40960\n  ciao update instance vm --label tier=web --remove-label draft",
		Description: `Containers and processes get their new limits at once. A VM's disk grows at once, and it gets vCPUs
and memory at its next start. For the instances of a service or job, change the manifest.`,
		BashComplete: s.complete(instances),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "vcpus", Usage: "`NUMBER` of vCPUs, such as 2 or 0.5", Action: func(_ *cli.Context, text string) error {
				var cpu cluster.CPU
				if cpu.UnmarshalText([]byte(text)) != nil || cpu == 0 {
					return terminal.Usage("--vcpus is %q; give a number above zero, such as 2 or 0.25", text)
				}
				request.VCPUs = float64(cpu) / float64(cluster.VCPU)
				return nil
			}},
			mib("memory-mib", "memory in `MIB`", &request.MemoryMiB),
			mib("disk-mib", "disk in `MIB`; a VM's disk can only grow", &request.DiskMiB),
			terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "set the label `KEY=VALUE`; may be repeated"}, &set),
			terminal.Repeated(&cli.StringFlag{Name: "remove-label", Usage: "remove the label `KEY`; may be repeated"}, &remove),
			&cli.BoolFlag{Name: "restart", Destination: &restart, Usage: "then restart it, if it is running"},
			wait.limit(5*time.Minute, "longest `TIME` to wait for each step"),
		},
		Action: shown(s, user, detailsOf(nouns.Instances), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (api.Instance, error) {
			switch resize, label := request != (api.ResizeInstance{}), len(set)+len(remove) > 0; {
			case label && (resize || restart): // one could be refused after the other has been applied
				return api.Instance{}, terminal.Usage("labels cannot be combined with a size or --restart; use two commands")
			case label:
				return labelInstance(ctx, c, args[0], set, remove)
			case !resize:
				return api.Instance{}, terminal.Usage("give --vcpus, --memory-mib, --disk-mib, --label or --remove-label")
			}
			i, err := c.ResizeInstance(ctx, args[0], request)
			i, err = settled(ctx, wait, i, instances.hint(ctx, c, args[0], err), func(ctx context.Context) (api.Instance, error) { return c.AwaitResized(ctx, i) })
			if ended, _ := client.Inactive(i, false); restart && !ended && i.Desired == cluster.WantActive {
				return settled(ctx, wait, i, err, func(ctx context.Context) (api.Instance, error) { return c.RestartInstance(ctx, i.ID) })
			}
			if err == nil && i.Resize != nil && i.Resize.MemoryMiB != 0 {
				display.Note(streams.Err, fmt.Sprintf("%[1]s gets the vCPUs and memory at its next start: `ciao restart instance %[1]s`", i.Name))
			}
			return i, err
		}),
	})
}
