package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/disks"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// keeping is the category of the commands about images and disk space.
const keeping = "Manage images, caches and disk space"

func (c *command) image() *cli.Command {
	return &cli.Command{
		Name: "image", Aliases: []string{"images"}, Usage: "Manage base images", Category: keeping,
		UsageText: "  ccloudvm image list\n  ccloudvm image pull debian-12",
		Subcommands: []*cli.Command{
			c.listImages(),
			c.getImage("pull", "Download the newest image of a name, workload or URL", image.DownloadOnly),
			c.getImage("build", "Build an image from Debian packages", image.BuildOnly),
			c.importImage(),
			c.prune("prune", "Remove unused images and layers", false),
		},
	}
}

func (c *command) listImages() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "List images and layers", UsageText: "  ccloudvm image list",
		Action: c.with(func(_ *cli.Context, m *instance.Manager) error {
			list, err := c.usage(m, func(u disks.Usage) bool { return u.What == "image" || u.What == "layer" })
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, list, terminal.Choose(usageColumns, "what", "name", "size", "used by", "path"))
		}),
	})
}

// getImage is pull and build.
func (c *command) getImage(name, usage string, policy image.Policy) *cli.Command {
	var architecture string
	example := "ccloudvm image " + name + " debian-12"
	return &cli.Command{
		Name: name, ArgsUsage: "IMAGE", Usage: usage, UsageText: "  " + example, BashComplete: completeImage,
		Flags: []cli.Flag{archFlag(&architecture)},
		Action: c.withStore(func(run *cli.Context, store *image.Store) error {
			request := image.Request{Name: run.Args().First(), Policy: policy, Arch: architecture}
			if strings.Contains(request.Name, "://") {
				request = image.Request{Source: image.Source{URL: request.Name}}
			}
			if policy == image.DownloadOnly {
				request = c.orWorkloadImage(run.Context, request)
				request.Source.Refresh = true
			}
			return c.fetch(run, store, request)
		}),
	}
}

// orWorkloadImage returns the request for a workload's base image, if the request names a workload
// and not an image of the catalogue.
func (c *command) orWorkloadImage(ctx context.Context, request image.Request) image.Request {
	if _, err := image.Find(request.Name); err == nil || request.Name == "" {
		return request
	}
	m, err := c.manager()
	if err != nil {
		return request
	}
	ws := m.Caller.Workspace(ctx)
	ws.Arch = request.Arch
	w, err := workload.Load(ctx, m.Workloads, request.Name, ws)
	if err != nil {
		return request // the store reports the unknown name
	}
	return create.ImageRequest(w.Spec, request.Policy)
}

func completeImage(run *cli.Context) {
	for _, e := range image.Catalogue() {
		fmt.Fprintln(run.App.Writer, e.Name)
	}
}

func (c *command) importImage() *cli.Command {
	return &cli.Command{
		Name: "import", ArgsUsage: "FILE", Usage: "Import a disk image", UsageText: "  ccloudvm image import disk.qcow2",
		Description: "FILE is qcow2, raw, VMDK, VDI, VHD or VHDX, or an OVA or tar archive with one disk. It may be\ncompressed with gzip, bzip2, xz or zstd. The command prints the workload keys that select the image.",
		Action: c.withStore(func(run *cli.Context, store *image.Store) error {
			path := absolute(run.Args().First())
			if _, err := os.Stat(path); err != nil {
				return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: err.Error(), Cause: err}
			}
			source := "file://" + strings.NewReplacer("%", "%25", "#", "%23", "?", "%3F").Replace(path)
			if err := store.Forget(source); err != nil { // the file may have changed since its last import
				return err
			}
			return c.fetch(run, store, image.Request{Source: image.Source{URL: source}})
		}),
	}
}

// fetch gets an image with progress output, and prints the workload keys that select it.
func (c *command) fetch(run *cli.Context, store *image.Store, request image.Request) error {
	show := newProgress(c.streams.Err, time.Now())
	show.event(instance.Event{Kind: instance.PhaseBegins, Text: "image", Time: time.Now()})
	got, err := store.Ensure(run.Context, request, func(p image.Progress) { show.event(create.ImageEvent(p)) })
	if err == nil && request.Policy == image.BuildOnly {
		err = store.Prefer(got)
	}
	show.close(err)
	if err != nil {
		return create.ImageError(err)
	}
	if request.Source.Refresh && got.Why != "" {
		c.say("warning: the cached image was not renewed: %s", got.Why)
	}
	if request.Source.URL == "" {
		fmt.Fprintf(c.streams.Out, "base_image: %s\n", request.Name)
		return nil
	}
	fmt.Fprintf(c.streams.Out, "base_image_url: %s\nbase_image_digest: %s\n", request.Source.URL, got.Digest)
	return nil
}

func (c *command) withStore(do func(run *cli.Context, store *image.Store) error) cli.ActionFunc {
	return c.with(func(run *cli.Context, _ *instance.Manager) error {
		store, err := image.Open("")
		if err != nil {
			return err
		}
		return do(run, store)
	})
}

func (c *command) du() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "du", Aliases: []string{"df"}, Usage: "Show disk usage", UsageText: "  ccloudvm du", Category: keeping,
		Action: c.with(func(_ *cli.Context, m *instance.Manager) error {
			list, err := c.usage(m, func(disks.Usage) bool { return true })
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, list, usageColumns)
		}),
	})
}

var usageColumns = []terminal.Column[disks.Usage]{
	{Title: "what", Value: func(u disks.Usage) string { return u.What }},
	{Title: "name", Value: func(u disks.Usage) string { return u.Name }},
	{Title: "size", Value: func(u disks.Usage) string { return humanize.IBytes(uint64(u.Bytes)) }},
	{Title: "used by", Value: func(u disks.Usage) string { return strings.Join(u.UsedBy, ", ") }},
	{Title: "path", Value: func(u disks.Usage) string { return u.Path }},
}

func (c *command) usage(m *instance.Manager, wanted func(disks.Usage) bool) (list []disks.Usage, err error) {
	store, err := image.Open("")
	if err != nil {
		return nil, err
	}
	all, err := m.Disks().Usage(store)
	for _, u := range all {
		if wanted(u) {
			list = append(list, u)
		}
	}
	return list, err
}

// prune is `ccloudvm prune` with downloads, and `ccloudvm image prune` without.
func (c *command) prune(name, usage string, downloads bool) *cli.Command {
	o := instance.PruneOptions{Downloads: downloads}
	example := "ccloudvm prune --dry-run"
	if !downloads {
		example = "ccloudvm image prune --dry-run"
	}
	return &cli.Command{
		Name: name, Usage: usage, UsageText: "  " + example, Category: keeping,
		Description: "Instances and everything they need are kept. What is removed is downloaded or built again when it\nis needed, except imported images.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "dry-run", Destination: &o.DryRun, Usage: "only list what would be removed"},
			&cli.BoolFlag{Name: "all", Destination: &o.AllImages, Usage: "also remove the images that bat and singlevm built"},
		},
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			store, err := image.Open("")
			if err != nil {
				return err
			}
			removed, err := m.Prune(run.Context, store, o)
			var sum uint64
			for _, u := range removed {
				sum += uint64(u.Bytes)
				c.say("%s %s: %s", u.What, u.Name, humanize.IBytes(uint64(u.Bytes)))
			}
			verb := "removed"
			if o.DryRun {
				verb = "to remove"
			}
			c.say("%s %s", humanize.IBytes(sum), verb)
			names, _ := m.Layout.Names() // Prune has reported any error
			for _, name := range names {
				if r, err := m.Record(name); err == nil && downloads && r.Orphaned() != "" {
					c.say("%s is kept, although %s.", name, r.Orphaned())
				}
			}
			return err
		}),
	}
}
