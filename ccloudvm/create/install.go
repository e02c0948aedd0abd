package create

import (
	"context"
	"strconv"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
)

// reusingInstall adapts a guest from a layer with dependencies to its own checkout. send gives the
// guest its copy of the checkout, if it gets one.
func (c *creation) reusingInstall(ctx context.Context, send func() error) error {
	if c.parent == nil || c.parent.Install == nil {
		return send()
	}
	had, wants := c.parent.Install, c.request.Install
	same := had.Dir == wants.Dir && had.Locks == wants.Locks
	if same && had.Top == "" {
		return send()
	}
	g, err := c.Enter(ctx, c.record.Name)
	if err != nil {
		return err
	}
	defer g.Close()
	call := func(args ...string) error {
		if _, err := guestos.AsRoot(ctx, g, "reuse.sh", nil, append(args, wants.GuestOnly...)...); err != nil {
			return ccloudvm.GuestError(err, "cannot reuse the cached dependencies: %v; --fresh installs them again", err)
		}
		return nil
	}
	if had.Top != "" {
		if err := call("set_aside", had.Dir, had.Top); err != nil {
			return err
		}
	}
	if err := send(); err != nil {
		return err
	}
	return call("put_back", wants.Dir, strconv.FormatBool(same))
}
