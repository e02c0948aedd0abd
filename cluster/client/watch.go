package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Timing of a watch. The server says at least every ten seconds that it lives.
const (
	silence     = 30 * time.Second // a stream silent for longer is lost
	reconnect   = 200 * time.Millisecond
	reconnectTo = 2 * time.Second
)

var errSilent = errors.New("the stream fell silent")

// listen returns a context that ends with errSilent when alive is not called for as long as
// silence.
func listen(ctx context.Context) (listening context.Context, alive, stop func()) {
	listening, cancel := context.WithCancelCause(ctx)
	quiet := time.AfterFunc(silence, func() { cancel(errSilent) })
	return listening, func() { quiet.Reset(silence) }, func() { quiet.Stop(); cancel(nil) }
}

// Watch follows changes of the given types (none: all that the caller may see) until ctx ends or
// the loop is left. Every connection, the first included, begins with a change of type
// api.ChangeResync: list then, what comes after is newer. A lost connection is made again; an error
// that trying again does not mend is yielded last.
func (c *Client) Watch(ctx context.Context, types ...string) iter.Seq2[api.Change, error] {
	return func(yield func(api.Change, error) bool) {
		for retries := 0; ctx.Err() == nil; retries++ {
			began := time.Now()
			more, err := c.watchOnce(ctx, types, yield)
			if !more || ctx.Err() != nil {
				return
			}
			if !passing(err) {
				yield(api.Change{}, err)
				return
			}
			if time.Since(began) > reconnectTo {
				retries = 0
			}
			wait.Sleep(ctx, wait.Backoff(reconnect, reconnectTo, retries))
		}
	}
}

// passing says whether an error may be gone the next time.
func passing(err error) bool {
	return errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout)
}

// watchOnce reads one connection to its end, which is an error; more is false when the reader left.
func (c *Client) watchOnce(ctx context.Context, types []string, yield func(api.Change, error) bool) (more bool, err error) {
	ctx, alive, stop := listen(ctx)
	defer stop()
	response, err := c.send(ctx, http.MethodGet, "watch", values("type", strings.Join(types, ",")), nil)
	if errors.Is(context.Cause(ctx), errSilent) {
		return true, cluster.ErrUnavailable
	}
	if err != nil {
		return true, err
	}
	defer response.Body.Close()
	for change := range changes(response.Body, alive) {
		if !yield(change, nil) {
			return false, nil
		}
	}
	return true, cluster.ErrUnavailable
}

// changes reads the changes of a stream until it ends; events that are none are skipped.
func changes(stream io.Reader, alive func()) iter.Seq[api.Change] {
	return func(yield func(api.Change) bool) {
		for event := range events(stream, alive) {
			var change api.Change
			if event.name != "change" || json.Unmarshal(event.data, &change) != nil {
				continue
			}
			if !yield(change) {
				return
			}
		}
	}
}

// Temporary reports whether an error depends on the present state of an instance or the cluster.
func Temporary(err error) bool {
	return errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout) ||
		errors.Is(err, cluster.ErrConflict) || errors.Is(err, cluster.ErrNotFound) || errors.Is(err, cluster.ErrOverQuota)
}
