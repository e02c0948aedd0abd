package cli

import (
	"cmp"
	"context"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/imageupload"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var images = declare(nouns.Images, noun{
	example:     "debian-12",
	listUsage:   "List the tenant's images and public images",
	removeUsage: "Delete unused images",
})

func (s *session) createImage() *cli.Command {
	var request api.CreateImage
	var file, visibility, format string
	return s.output.For(&cli.Command{
		Name: "image", ArgsUsage: "NAME [FILE]", Usage: "Upload a VM disk, a file system or a container image",
		UsageText: `  ciao create image debian debian-12.qcow2 --digest sha256:9f0c…
  docker save web:1 > web.tar && ciao create image web web.tar`,
		Description: `VMs take a qcow2 or raw disk. Containers and processes take a tar of a file system, an OCI
archive, or what docker save writes. The same command resumes an interrupted upload.`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Destination: &file, Usage: "`FILE` with the image, instead of the argument"},
			&cli.StringFlag{Name: "visibility", Destination: &visibility, Usage: "`VISIBILITY`: private (default); operators can use public or internal"},
			&cli.StringFlag{Name: "format", Destination: &format, Usage: "`FORMAT` of the file: " + strings.Join(imageFormats(), ", ")},
			&cli.StringFlag{Name: "arch", Destination: (*string)(&request.Architecture), Usage: "`ARCHITECTURE` of the image: amd64 or arm64 (default: detected)"},
			&cli.StringFlag{Name: "digest", Destination: &request.Digest, Usage: "verify the file against this SHA-256 or SHA-512 `DIGEST`"},
		},
		Action: func(run *cli.Context) error {
			if run.NArg() == 2 && file != "" {
				return terminal.Usage("name the image file once: as the second argument, or with --file")
			}
			if file = cmp.Or(file, run.Args().Get(1)); file == "" {
				return terminal.Usage("FILE is missing; use: ciao create image NAME FILE, or --file FILE")
			}
			if file == "-" {
				return terminal.Usage("an image is read twice, so it cannot come from standard input; write it to a file first")
			}
			request.Name, request.Visibility, request.Format = run.Args().First(), cluster.Visibility(visibility), cluster.ImageFormat(format)
			operator := request.Visibility == cluster.Public || request.Visibility == cluster.Internal
			return shown(s, operator, detailsOf(nouns.Images), func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) (api.Image, error) {
				if operator {
					c = c.ForTenant("")
				}
				return uploadFile(ctx, c, request, file, streams.Err)
			})(run)
		},
	})
}

func imageFormats() []string {
	return lists.Map(cluster.ImageFormats(), func(f cluster.ImageFormat) string { return string(f) })
}

func (s *session) updateImage() *cli.Command {
	var update api.UpdateImage
	return s.output.For(&cli.Command{
		Name: "image", ArgsUsage: "IMAGE", Usage: "Rename an image, or let it take over another image's name",
		UsageText: `  ciao update image web-2 --name web --former web-1
  ciao --admin update image debian-12-2 --name debian-12 --former debian-12-1`,
		Description:  "Instances keep the image that they were created with.",
		BashComplete: s.complete(images),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Destination: &update.Name, Usage: "its new `NAME`"},
			&cli.StringFlag{Name: "former", Destination: &update.Former, Usage: "atomically rename the image that holds the new name to this `NAME`"},
		},
		Action: shown(s, user, detailsOf(nouns.Images), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Image, error) {
			if update.Name == "" {
				return api.Image{}, terminal.Usage("nothing to change: use --name")
			}
			return updated(ctx, c, images, args[0], (*client.Client).Image, func(c *client.Client) (api.Image, error) { return c.UpdateImage(ctx, args[0], update) })
		}),
	})
}

// uploadFile verifies a file and uploads it.
func uploadFile(ctx context.Context, c *client.Client, request api.CreateImage, name string, err io.Writer) (api.Image, error) {
	file, problem := os.Open(name)
	if problem != nil {
		return api.Image{}, problem
	}
	defer file.Close()
	shown := display.NewProgress(err)
	defer shown.End()
	if problem := imageupload.Measure(ctx, &request, file, shown); problem != nil {
		return api.Image{}, problem
	}
	return imageupload.File(ctx, c, request, file, shown)
}
