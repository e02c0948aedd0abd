package usecase

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// AttachOneOff connects to a one-off container that waits for its client, which starts it. The
// caller joins the connection with the user's.
func (c *Controller) AttachOneOff(ctx context.Context, scope, ref string, size cluster.TerminalSize) (stream.Conn, error) {
	return c.openOnNode(ctx, scope, ref, payload.OpenStream{Attach: &payload.Attach{Width: size.Width, Height: size.Height}})
}

// Bounds of a node's answer to ImageDigests.
const (
	digestsTimeout = time.Minute
	maxDigestBytes = 64 << 10
)

// ImageDigests asks an instance's node for the digests of its container's image.
func (c *Controller) ImageDigests(ctx context.Context, scope, ref string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, digestsTimeout)
	defer cancel()
	node, err := c.openOnNode(ctx, scope, ref, payload.OpenStream{ImageDigests: true})
	if err != nil {
		return nil, err
	}
	var answer digestList
	_, err = stream.Attend(ctx, node, stream.Terminal{Output: &answer, Errors: io.Discard})
	return strings.Fields(string(answer)), err
}

// MovedTag asks an instance's node for the image that it has under the instance's tag now. It
// returns the instance's own image, and the node's if that is another.
func (c *Controller) MovedTag(ctx context.Context, scope, ref string) (running, tagged cluster.ImagePin, err error) {
	ctx, cancel := context.WithTimeout(ctx, digestsTimeout)
	defer cancel()
	i, err := c.Instance(ctx, scope, ref)
	if err != nil || !i.Pin.Fixed() {
		return running, tagged, err
	}
	node, err := c.openOnNode(ctx, scope, i.ID, payload.OpenStream{Tag: &payload.Tag{Tenant: i.Tenant, Image: i.Spec.Image}})
	if err != nil {
		return running, tagged, err
	}
	var answer digestList
	_, err = stream.Attend(ctx, node, stream.Terminal{Output: &answer, Errors: io.Discard})
	if err != nil || json.Unmarshal(answer, &tagged) != nil || !tagged.Valid() || !i.Pin.Differs(tagged) {
		return i.Pin, cluster.ImagePin{}, err
	}
	return i.Pin, tagged, nil
}

type digestList []byte

func (l *digestList) Write(data []byte) (int, error) {
	if *l = append(*l, data...); len(*l) > maxDigestBytes {
		return 0, fmt.Errorf("%w: the node has sent too many digests", cluster.ErrUnavailable)
	}
	return len(data), nil
}

func (c *Controller) openOnNode(ctx context.Context, scope, ref string, open payload.OpenStream) (stream.Conn, error) {
	instance, err := c.Instance(ctx, scope, ref)
	switch {
	case err != nil:
		return nil, err
	case instance.State == cluster.Missing:
		return nil, nodeMissing(instance)
	case instance.Node == "":
		return nil, fmt.Errorf("%w: instance %s is %s, and has no container yet", cluster.ErrConflict, instance.Name, instance.State)
	}
	return c.open(ctx, instance, open)
}
