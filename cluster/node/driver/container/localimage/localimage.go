// Package localimage makes small container images from programs of this machine, for machines that
// cannot reach a registry. An image is only made again if its programs have changed. Start reading
// at [Busybox], which needs a static busybox (Debian: package busybox-static).
package localimage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/busybox"
)

// labelSource is the label with the digest of what an image was made from.
const labelSource = "ciao.source"

// Busybox makes an image of busybox with all its applets, unless the engine has it already. Its
// command is a shell.
func Busybox(ctx context.Context, engine *client.Client, reference string) error {
	archive, err := busybox.Archive(ctx)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %w; run `singlevm install`", cluster.ErrNotFound, err)
	}
	if err != nil {
		return fmt.Errorf("image %s: %w", reference, err)
	}
	sum := sha256.Sum256(archive)
	source := hex.EncodeToString(sum[:])
	found, err := engine.ImageInspect(ctx, reference)
	if err == nil && found.Config != nil && found.Config.Labels[labelSource] == source {
		return nil
	}
	if err != nil && !cerrdefs.IsNotFound(err) {
		return fmt.Errorf("image %s: %w: %w", reference, cluster.ErrUnavailable, err)
	}
	answer, err := engine.ImageImport(ctx, image.ImportSource{Source: bytes.NewReader(archive), SourceName: "-"}, reference, image.ImportOptions{
		Changes: []string{`CMD ["sh"]`, "ENV PATH=/bin", "LABEL " + labelSource + "=" + source},
	})
	if err != nil {
		return fmt.Errorf("image %s: import: %w: %w", reference, cluster.ErrUnavailable, err)
	}
	_, err = io.Copy(io.Discard, answer)
	return errors.Join(err, answer.Close())
}
