package container

import (
	"context"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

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
	return classify(doing, attend(ctx, e, &streams, found.ID, d.engine().ContainerResize))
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
