package launcher

import (
	"context"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// maxPadding is how much may follow the end marker of a tar archive, in bytes.
const maxPadding = 1 << 20

func (l *Launcher) copyFiles(ctx context.Context, d driver.Driver, id string, request payload.Copy, ends stream.Ends) error {
	copier, able := d.(driver.Copier)
	if !able {
		return fmt.Errorf("%w: this node cannot copy files of instances of kind %s", cluster.ErrInvalid, d.Kind())
	}
	c := driver.Copy{
		Path:       request.Path,
		FollowLink: request.FollowLink,
		Extract:    request.Extract,
		Scratch:    l.records.path(id),
		Skipped:    func(name string) { fmt.Fprintf(ends.Errors, "warning: skipped the special file %q\n", name) },
	}
	if !request.In {
		return copier.CopyOut(ctx, id, c, ends.Output)
	}
	if err := copier.CopyIn(ctx, id, c, ends.Input); err != nil {
		return err
	}
	_, _ = io.CopyN(io.Discard, ends.Input, maxPadding) // or its writer would get SIGPIPE
	return nil
}
