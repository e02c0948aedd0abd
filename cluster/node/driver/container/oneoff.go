package container

import (
	"context"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

var _ driver.OneOffRunner = (*Driver)(nil)

// AttachMain implements driver.OneOffRunner.
func (d *Driver) AttachMain(ctx context.Context, id string, e driver.Execution, attached func()) error {
	doing := "attach to instance " + id
	found, err := d.existing(ctx, id)
	if err != nil {
		return err
	}
	if e.TTY = found.Config.Tty; !found.Config.OpenStdin {
		e.Stdin = nil
	}
	streams, err := d.engine().ContainerAttach(ctx, found.ID, container.AttachOptions{Stream: true, Stdin: e.Stdin != nil, Stdout: true, Stderr: true})
	if err != nil {
		return classify(doing, err)
	}
	defer streams.Close()
	attached()
	return classify(doing, attend(ctx, e, &streams, func(ctx context.Context) { resizeMain(ctx, d.engine(), found.ID, e) }))
}

// resizeMain passes on terminal sizes until ctx ends. The engine refuses a size until the container
// runs, so it retries.
func resizeMain(ctx context.Context, engine *client.Client, id string, e driver.Execution) {
	for size, pause := e.Size, 10*time.Millisecond; ; pause = min(pause+pause/4, time.Second) {
		var retry <-chan time.Time
		options := container.ResizeOptions{Width: uint(size.Width), Height: uint(size.Height)}
		if size != (cluster.TerminalSize{}) && engine.ContainerResize(ctx, id, options) != nil {
			retry = time.After(pause)
		}
		select {
		case size = <-e.Resize:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// ImageDigests implements driver.OneOffRunner. An image's id depends on the engine's image store
// and architecture, and the digests of its manifests do not.
func (d *Driver) ImageDigests(ctx context.Context, id string) ([]string, error) {
	found, err := d.existing(ctx, id)
	if err != nil {
		return nil, err
	}
	image, err := d.images.inspectImage(ctx, found.Image)
	if err != nil && !cerrdefs.IsNotFound(err) { // containerd's store lets an operator remove it
		return nil, classify("look up the image of instance "+id, err)
	}
	digests := []string{found.Image}
	for _, reference := range image.RepoDigests { // the repositories may be other tenants'
		_, digest, _ := strings.Cut(reference, "@")
		digests = append(digests, digest)
	}
	return digests, nil
}
