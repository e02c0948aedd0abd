package launcher

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// maxPadding is how much may follow the end marker of a tar archive, in bytes.
const maxPadding = 1 << 20

func (l *Launcher) copyFiles(ctx context.Context, d driver.Driver, id string, request payload.Copy, ends stream.Ends) error {
	copier, able := d.(driver.Copier)
	if !able {
		return fmt.Errorf("%w: this node cannot copy files of instances of kind %s", cluster.ErrInvalid, d.Kind())
	}
	if o := l.ownerOf(id); o != nil && request.In {
		o.copiesIn.Add(1) // before the check, so that either the copy or a move gives way
		defer o.copiesIn.Add(-1)
	}
	if err := cmp.Or(l.checkStays(id), l.checkVolumes(id, request.Volumes)); err != nil {
		return err
	}
	c := driver.Copy{
		Path:       request.Path,
		FollowLink: request.FollowLink,
		Extract:    request.Extract,
		Tenant:     l.tenantOf(id),
		Scratch:    l.records.path(id),
		Skipped:    func(name string) { fmt.Fprintf(ends.Errors, "warning: skipped the special file %q\n", name) },
	}
	if !request.In {
		return l.withVolumes(ctx, id, func() error { return copier.CopyOut(ctx, id, c, ends.Output) })
	}
	input := withIdleTimeout(ends.Input)
	defer input.Close()
	if err := l.withVolumes(ctx, id, func() error { return copier.CopyIn(ctx, id, c, input) }); err != nil {
		return err
	}
	_, _ = io.CopyN(io.Discard, input, maxPadding) // or its writer would get SIGPIPE
	return nil
}

// checkVolumes refuses a copy if the carrier would mount a volume that the instance no longer has.
func (l *Launcher) checkVolumes(instance string, attached []string) error {
	if r, err := l.records.read(instance); err == nil && r.Converted != "" {
		return fmt.Errorf("%w: volume %s has changed its storage since the instance last started; start the instance, and copy the files then", cluster.ErrConflict, r.Converted)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if o := l.owners[instance]; o != nil {
		for _, v := range o.volumes {
			if !slices.Contains(attached, v.ID) {
				return fmt.Errorf("%w: volume %s was detached after the instance last started; start the instance, and copy the files then", cluster.ErrConflict, v.Name)
			}
		}
	}
	return nil
}

func (l *Launcher) tenantOf(instance string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if o := l.owners[instance]; o != nil {
		return o.reported.Tenant
	}
	return ""
}

// idleReader fails when a read has waited for stream.Patience. A stalled upload would otherwise
// keep its temporary file, or the mounts of its volumes, for ever.
type idleReader struct {
	*io.PipeReader
	w *io.PipeWriter
}

func withIdleTimeout(input io.Reader) idleReader {
	r, w := io.Pipe()
	go func() { // it ends with the stream at the latest
		_, err := io.Copy(w, input)
		w.CloseWithError(err)
	}()
	return idleReader{r, w}
}

func (r idleReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(stream.Patience, func() {
		r.w.CloseWithError(fmt.Errorf("%w: no data has arrived for %s; copy the files again", cluster.ErrTimeout, stream.Patience))
	}).Stop()
	return r.PipeReader.Read(p)
}
