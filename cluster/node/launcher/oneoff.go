package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// announceEvery is how often a waiting container repeats its progress report, because a controller
// keeps those only in memory.
const announceEvery = 2 * time.Second

// awaitClient delays the start of a one-off container until its client has attached, so that no
// output is lost. The client decides how long that takes, so the instance holds no slot meanwhile.
func (j *job) awaitClient(ctx context.Context) error {
	if o := j.record.Spec.OneOff; o == nil || !o.Attach {
		return nil
	}
	j.owner.release()
	result := make(chan error, 1)
	j.owner.attachment.Store(&result)
	defer j.owner.attachment.Store(nil)
	for {
		j.progress(cluster.StepAttach, "waiting for the client")
		select {
		case err := <-result:
			if err != nil {
				return err
			}
			return j.acquire(ctx)
		case <-time.After(announceEvery):
		case <-ctx.Done():
			return errors.New("no client has attached")
		}
	}
}

// serveOneOff serves the streams of a driver.OneOffRunner.
func (l *Launcher) serveOneOff(ctx context.Context, d driver.Driver, o payload.OpenStream, ends stream.Ends) (err error) {
	runner, able := d.(driver.OneOffRunner)
	if !able {
		return fmt.Errorf("%w: the instance is a %s, and this needs a container", cluster.ErrInvalid, d.Kind())
	}
	if o.ImageDigests {
		digests, err := runner.ImageDigests(ctx, o.Instance)
		if err == nil {
			_, err = io.WriteString(ends.Output, strings.Join(digests, "\n"))
		}
		return err
	}
	var result *chan error
	l.mu.Lock()
	if owner := l.owners[o.Instance]; owner != nil {
		result = owner.attachment.Swap(nil)
	}
	l.mu.Unlock()
	if result == nil {
		return fmt.Errorf("%w: the instance is not waiting for a client; use `ciao logs` or `ciao exec`", cluster.ErrConflict)
	}
	report := func(err error) {
		select {
		case *result <- err:
		default: // it has been reported
		}
	}
	defer func() { report(cmp.Or(err, errors.New("its client has left"))) }()
	return runner.AttachMain(ctx, o.Instance, driver.Execution{
		Size:   cluster.TerminalSize{Width: o.Attach.Width, Height: o.Attach.Height},
		Resize: ends.Sizes,
		Stdin:  ends.Input,
		Stdout: ends.Output,
		Stderr: ends.Errors,
	}, func() { report(nil) })
}
