package cli

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// keeping is the category of the verbs about room on the disk.
const keeping = "See what takes room, get images, and remove what nothing needs"

func (c *command) image() *cli.Command {
	return &cli.Command{
		Name: "image", Aliases: []string{"images"}, Usage: "Get, list and remove the images that instances start from", Category: keeping,
		UsageText: "  ccloudvm image list\n  ccloudvm image pull debian-12",
		Subcommands: []*cli.Command{
			c.listImages(),
			c.getImage("pull", "Download an image, so that `create` need not", image.DownloadOnly),
			c.getImage("build", "Make an image on this machine from Debian packages", image.BuildOnly),
			c.importImage(),
			c.prune("prune", "Remove the images that no instance needs", false),
		},
	}
}

func (c *command) listImages() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "List the images on this machine, and the layers on top of them", UsageText: "  ccloudvm image list",
		Action: c.with(func(_ *cli.Context, m *instance.Manager) error {
			list, err := c.usage(m, func(u instance.Usage) bool { return u.What == "image" || u.What == "layer" })
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, list, terminal.Choose(usageColumns, "what", "name", "size", "used by", "path"))
		}),
	})
}

// getImage is pull and build.
func (c *command) getImage(name, usage string, policy image.Policy) *cli.Command {
	example := "ccloudvm image " + name + " debian-12"
	return &cli.Command{
		Name: name, ArgsUsage: "IMAGE", Usage: strings.ReplaceAll(usage, "`", ""), UsageText: "  " + example, BashComplete: completeImage,
		Action: c.withStore(func(run *cli.Context, store *image.Store) error {
			request := image.Request{Name: run.Args().First(), Policy: policy}
			if strings.Contains(request.Name, "://") {
				request = image.Request{Source: image.Source{URL: request.Name}}
			}
			return c.fetch(run, store, request)
		}),
	}
}

func completeImage(run *cli.Context) {
	for _, e := range image.Catalogue() {
		fmt.Fprintln(run.App.Writer, e.Name)
	}
}

func (c *command) importImage() *cli.Command {
	return &cli.Command{
		Name: "import", ArgsUsage: "FILE", Usage: "Take a disk image of your own, qcow2 or raw, into the store", UsageText: "  ccloudvm image import disk.qcow2",
		Description: "It prints what a workload says to start from it.",
		Action: c.withStore(func(run *cli.Context, store *image.Store) error {
			path := absolute(run.Args().First())
			if _, err := os.Stat(path); err != nil {
				return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: err.Error(), Cause: err}
			}
			return c.fetch(run, store, image.Request{Source: image.Source{URL: "file://" + path}})
		}),
	}
}

// fetch gets an image, shows how that goes, and prints how a workload names it.
func (c *command) fetch(run *cli.Context, store *image.Store, request image.Request) error {
	show := newProgress(c.streams.Err)
	show.event(instance.Event{Kind: instance.PhaseBegins, Text: "image", Time: time.Now()})
	got, err := store.Ensure(run.Context, request, func(p image.Progress) { show.event(create.ImageEvent(p)) })
	show.close(err)
	if err != nil {
		return create.ImageError(err)
	}
	if request.Source.URL == "" {
		fmt.Fprintf(c.streams.Out, "base_image: %s\n", request.Name)
		return nil
	}
	fmt.Fprintf(c.streams.Out, "base_image_url: %s\nbase_image_digest: %s\n", request.Source.URL, got.Digest)
	return nil
}

func (c *command) withStore(do func(run *cli.Context, store *image.Store) error) cli.ActionFunc {
	return func(run *cli.Context) error {
		store, err := image.Open("")
		if err != nil {
			return err
		}
		return do(run, store)
	}
}

func (c *command) du() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "du", Aliases: []string{"df"}, Usage: "Show what takes room on the disk", UsageText: "  ccloudvm du", Category: keeping,
		Action: c.with(func(_ *cli.Context, m *instance.Manager) error {
			list, err := c.usage(m, func(instance.Usage) bool { return true })
			if err != nil {
				return err
			}
			return terminal.List(c.streams.Out, c.output, list, usageColumns)
		}),
	})
}

var usageColumns = []terminal.Column[instance.Usage]{
	{Title: "what", Value: func(u instance.Usage) string { return u.What }},
	{Title: "name", Value: func(u instance.Usage) string { return u.Name }},
	{Title: "size", Value: func(u instance.Usage) string { return humanize.IBytes(uint64(u.Bytes)) }},
	{Title: "used by", Value: func(u instance.Usage) string { return strings.Join(u.UsedBy, ", ") }},
	{Title: "path", Value: func(u instance.Usage) string { return u.Path }},
}

func (c *command) usage(m *instance.Manager, wanted func(instance.Usage) bool) (list []instance.Usage, err error) {
	store, err := image.Open("")
	if err != nil {
		return nil, err
	}
	all, err := m.Disk(store)
	for _, u := range all {
		if wanted(u) {
			list = append(list, u)
		}
	}
	return list, err
}

// prune is a verb of its own, and one for images alone.
func (c *command) prune(name, usage string, all bool) *cli.Command {
	var dryRun bool
	example := "ccloudvm prune --dry-run"
	if !all {
		example = "ccloudvm image prune --dry-run"
	}
	return &cli.Command{
		Name: name, Usage: usage, UsageText: "  " + example, Category: keeping,
		Description: "Instances stay, whatever state they are in. What is removed is downloaded or made again when it is\nneeded, except images that were imported.",
		Flags:       []cli.Flag{&cli.BoolFlag{Name: "dry-run", Destination: &dryRun, Usage: "only say what would be removed"}},
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			store, err := image.Open("")
			if err != nil {
				return err
			}
			removed, err := m.Prune(run.Context, store, all, dryRun)
			var sum uint64
			for _, u := range removed {
				sum += uint64(u.Bytes)
				c.say("%s %s: %s", u.What, u.Name, humanize.IBytes(uint64(u.Bytes)))
			}
			verb := "removed"
			if dryRun {
				verb = "to remove"
			}
			c.say("%s %s", humanize.IBytes(sum), verb)
			return err
		}),
	}
}
