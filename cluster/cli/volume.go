package cli

import (
	"context"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/intel"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var volumes = declare(nouns.Volumes, noun{
	example:     "data",
	listUsage:   "List the tenant's volumes",
	removeUsage: "Delete detached volumes",
})

func (s *session) createVolume() *cli.Command {
	var request api.CreateVolume
	var wanted string
	var old intel.Volume
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "volume", ArgsUsage: "[NAME]", Usage: "Create a volume: empty, or a copy of an image, volume, snapshot or backup",
		UsageText: `  ciao create volume data --size 10GiB
  ciao create volume copy --volume data
  ciao create volume trial --from before-upgrade --wait`,
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "size", Destination: &wanted, Usage: "`SIZE`, such as 512MiB or 10GiB (default that of the original)"},
			&cli.StringFlag{Name: "image", Destination: &request.Image, Usage: "copy this uploaded `IMAGE`"},
			&cli.StringFlag{Name: "volume", Destination: &request.Volume, Usage: "copy this `VOLUME`, which must be detached"},
			&cli.StringFlag{Name: "from", Destination: &request.From, Usage: "restore this `SNAPSHOT` or backup"},
			&cli.StringFlag{Name: "part", Destination: &request.Part, Usage: "its `PART`: a volume's name, a path or root_disk"},
			&cli.StringFlag{Name: "storage", Destination: (*string)(&request.Storage), Usage: "keep it in this `STORAGE`: local or ceph (default the cluster's)"},
			backupFlag(func(on bool) { request.NoBackup = !on }),
		}, append(wait.longFlags(), old.Flags()...)...),
		Action: shown(s, user, detailsOf(nouns.Volumes), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (created api.Volume, err error) {
			request.Name = strings.Join(args, "") // one at most
			if err := old.Apply(&request, &wanted, streams.Err); err != nil {
				return created, err
			}
			if request.SizeMiB, err = parseSize(wanted); err != nil {
				return created, err
			}
			if created, err = c.CreateVolume(ctx, request); err != nil || !wait.wait {
				return created, err
			}
			if created.Restore != "" {
				_, err = wait.restored(ctx, c, streams, created.Restore)
			}
			return settled(ctx, wait, created, err, func(ctx context.Context) (api.Volume, error) {
				return c.AwaitVolume(ctx, created.ID, cluster.VolumeAvailable)
			})
		}),
	})
}

var wholeNumber = lazyregexp.New(`^[1-9][0-9]*$`)

// parseSize reads an amount with its unit, in MiB; empty is 0.
func parseSize(text string) (mib int64, err error) {
	if text == "" {
		return 0, nil
	}
	if wholeNumber.MatchString(text) {
		return 0, terminal.Usage("--size: %[1]s has no unit; write %[1]sGiB or %[1]sMiB", text)
	}
	if mib, err = terminal.MiB(text, ""); err != nil {
		return 0, terminal.Usage("--size: %w", err)
	}
	return mib, nil
}

func (s *session) attachVolume() *cli.Command {
	var request api.AttachVolume
	var mode string
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "volume", ArgsUsage: "VOLUME INSTANCE", Usage: "Attach a volume to an instance",
		UsageText: `  ciao attach volume data db --target /var/lib/db
  ciao attach volume disk vm --wait`,
		Description: `A running VM gets it as a new disk at once; a stopped VM gets it at its next start.
Containers and processes must be stopped.`,
		BashComplete: s.complete(volumes, instances),
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "target", Aliases: []string{"mountpoint"}, Destination: &request.Target, Usage: "absolute `PATH` in a container or process"},
			&cli.BoolFlag{Name: "read-only", Destination: &request.ReadOnly, Usage: "attach it read-only"},
			&cli.BoolFlag{Name: "shared", Destination: &request.Shared, Usage: "let other containers and processes have it, too"},
			&cli.StringFlag{Name: "mode", Destination: &mode, Action: terminal.NotEmpty("mode"), Usage: "access `MODE`: rw (default), or ro for --read-only"},
		}, wait.flags()...),
		Action: shown(s, user, detailsOf(nouns.Volumes), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Volume, error) {
			switch {
			case mode != "" && mode != "rw" && mode != "ro":
				return api.Volume{}, terminal.Usage("--mode is %q; use rw or ro", mode)
			case mode == "rw" && request.ReadOnly:
				return api.Volume{}, terminal.Usage("--mode rw contradicts --read-only; remove one of them")
			}
			request.Instance, request.ReadOnly = args[1], request.ReadOnly || mode == "ro"
			attached, err := c.AttachVolume(ctx, args[0], request)
			attached, err = settled(ctx, wait, attached, err, func(ctx context.Context) (api.Volume, error) {
				return c.AwaitVolume(ctx, attached.ID, cluster.VolumeAttached)
			})
			return attached, volumes.hint(ctx, c, args[0], err)
		}),
	})
}

func (s *session) detachVolume() *cli.Command {
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "volume", ArgsUsage: "VOLUME…", Usage: "Detach volumes from their instances", UsageText: "  ciao detach volume data --wait",
		Description: `A running VM is asked to release the disk, so unmount it there first. Containers and processes must
be stopped. A shared volume is detached from all its instances.`,
		BashComplete: s.completeAll(volumes), Flags: wait.flags(),
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			detach := func(c *client.Client, ctx context.Context, name string) (api.Volume, error) {
				detached, err := c.DetachVolume(ctx, name)
				return settled(ctx, wait, detached, err, func(ctx context.Context) (api.Volume, error) {
					return c.AwaitVolume(ctx, detached.ID, cluster.VolumeAvailable)
				})
			}
			return each(ctx, c, volumes, args, (*client.Client).Volume, detach, showing(s, streams, detailsOf(nouns.Volumes)))
		}),
	})
}

// parseVolumes reads the values of --volume.
func parseVolumes(texts []string) (all []api.InstanceVolume, err error) {
	for _, text := range texts {
		volume, ok := nouns.ParseVolume(text)
		if !ok {
			return nil, terminal.Usage("--volume is %q; it must be %s", text, nouns.VolumeSyntax)
		}
		all = append(all, volume)
	}
	return all, nil
}
