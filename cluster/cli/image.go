package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

var images = noun[api.Image]{
	Noun:        nouns.Images,
	example:     "debian-12",
	listUsage:   "List the tenant's images and public images",
	removeUsage: "Delete unused images",
}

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
			return shown(s, operator, images.DetailColumns(), func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) (api.Image, error) {
				if operator {
					c = c.ForTenant("")
				}
				return uploadFile(ctx, c, request, file, streams.Err)
			})(run)
		},
	})
}

func imageFormats() []string {
	return namesOf(cluster.ImageFormats(), func(f cluster.ImageFormat) string { return string(f) })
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
		Action: shown(s, user, images.DetailColumns(), func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Image, error) {
			if update.Name == "" {
				return api.Image{}, terminal.Usage("nothing to change: use --name")
			}
			return updated(ctx, c, images, args[0], (*client.Client).Image, func(c *client.Client) (api.Image, error) { return c.UpdateImage(ctx, args[0], update) })
		}),
	})
}

// uploadFile creates an image and uploads its content, or goes on with an upload of the same file
// that was cut.
func uploadFile(ctx context.Context, c *client.Client, request api.CreateImage, name string, err io.Writer) (api.Image, error) {
	file, problem := os.Open(name)
	if problem != nil {
		return api.Image{}, problem
	}
	defer file.Close()
	shown := newProgress(err)
	defer shown.end()
	if problem := measure(ctx, &request, file, shown); problem != nil {
		return api.Image{}, problem
	}
	image, problem := c.CreateImage(ctx, request)
	if errors.Is(problem, cluster.ErrExists) {
		image, problem = begun(ctx, c, request, problem)
	}
	if problem != nil {
		return api.Image{}, problem
	}
	return uploadRest(ctx, c, image, file, shown)
}

// measure finds out what the file has, and refuses one that is not what it should be before
// anything is sent.
func measure(ctx context.Context, request *api.CreateImage, file *os.File, shown *progress) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return terminal.Usage("%s is not a file", file.Name())
	}
	request.Bytes = info.Size()
	algorithm, wanted, err := parseDigest(request.Digest)
	if err != nil {
		return err
	}
	sums := map[string]hash.Hash{"sha256": sha256.New()}
	var into io.Writer = sums["sha256"]
	if algorithm == "sha512" {
		sums[algorithm] = sha512.New()
		into = io.MultiWriter(into, sums[algorithm])
	}
	if _, err := io.Copy(into, shown.of("reading", request.Bytes, 0, readerOf(ctx, file))); err != nil {
		return fmt.Errorf("read %s: %w", file.Name(), err)
	}
	if got := hex.EncodeToString(sums[algorithm].Sum(nil)); cmp.Or(wanted, got) != got {
		return fmt.Errorf("%s: %w: its digest is %s:%s and not %[3]s:%[5]s: the file is damaged, or is the wrong one", file.Name(), cluster.ErrInvalid, algorithm, got, wanted)
	}
	request.Digest = "sha256:" + hex.EncodeToString(sums["sha256"].Sum(nil))
	return nil
}

// writtenDigest is a digest as sites and programs print it: with the algorithm or without, in
// either case, and perhaps with the file's name behind it.
var writtenDigest = regexp.MustCompile(`^\s*(?:(?:sha256:)?([0-9a-f]{64})|(?:sha512:)?([0-9a-f]{128}))(?:\s.*)?\s*$`)

// parseDigest reads --digest. Without one, the sum is empty.
func parseDigest(text string) (algorithm, sum string, err error) {
	switch found := writtenDigest.FindStringSubmatch(strings.ToLower(text)); {
	case text == "":
		return "sha256", "", nil
	case found == nil:
		return "", "", terminal.Usage("--digest %q is not what sha256sum or sha512sum prints: 64 or 128 hexadecimal digits", text)
	case found[1] != "":
		return "sha256", found[1], nil
	default:
		return "sha512", found[2], nil
	}
}

// begun is the image of that name if an upload of the same content to it was cut.
func begun(ctx context.Context, c *client.Client, request api.CreateImage, exists error) (api.Image, error) {
	image, err := c.Image(ctx, request.Name)
	if err != nil || image.State != cluster.ImageUploading || image.Digest != request.Digest || image.Bytes != request.Bytes {
		return api.Image{}, exists
	}
	return image, nil
}

// uploadAttempts is how often an upload that was cut goes on by itself.
const uploadAttempts = 5

// checkPolls is for how many seconds an upload waits while the controller checks a large archive.
const checkPolls = 3600

func uploadRest(ctx context.Context, c *client.Client, image api.Image, file *os.File, shown *progress) (api.Image, error) {
	for attempt, checking := 1, 0; ; attempt++ {
		if _, err := file.Seek(image.Uploaded, io.SeekStart); err != nil {
			return image, err
		}
		uploaded, err := c.UploadImage(ctx, image.ID, image.Uploaded, shown.of("uploading", image.Bytes, image.Uploaded, file))
		if err == nil && uploaded.State == cluster.ImageActive {
			return uploaded, nil
		}
		if errors.Is(err, cluster.ErrConflict) && image.Uploaded == image.Bytes && checking < checkPolls {
			attempt, checking = 1, checking+1 // the controller is still checking the content
		} else if err != nil && !errors.Is(err, cluster.ErrUnavailable) && !errors.Is(err, cluster.ErrTimeout) || attempt == uploadAttempts {
			return image, also(err, ctx.Err())
		}
		if wait.Sleep(ctx, time.Duration(attempt)*time.Second) != nil {
			return image, context.Cause(ctx)
		}
		if now, err := c.Image(ctx, image.ID); err == nil {
			image = now
		}
		if image.State == cluster.ImageActive { // the answer alone was lost
			return image, nil
		}
		if checking > 0 && image.Reason != "" && image.Uploaded == 0 {
			return image, fmt.Errorf("image %q: %w: %s", image.Name, cluster.ErrInvalid, strings.TrimPrefix(image.Reason, cluster.ErrInvalid.Error()+": "))
		}
	}
}

// of counts what is read of r.
func (p *progress) of(doing string, total, done int64, r io.Reader) io.Reader {
	if p.out == nil {
		return r
	}
	return &metered{progress: p, doing: doing, total: total, done: done, Reader: r}
}

type metered struct {
	*progress
	io.Reader
	doing       string
	total, done int64
}

func (m *metered) Read(data []byte) (int, error) {
	n, err := m.Reader.Read(data)
	m.done += int64(n)
	if m.due() {
		m.draw("%s: %d%% of %s", m.doing, 100*m.done/max(m.total, 1), nouns.Size(m.total))
	}
	return n, err
}

// readerOf is a reader that ends with a context.
func readerOf(ctx context.Context, r io.Reader) io.Reader { return cancellable{ctx, r} }

type cancellable struct {
	ctx context.Context //nolint:containedctx // io.Reader has no place for it
	io.Reader
}

func (c cancellable) Read(data []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	return c.Reader.Read(data)
}
