package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// peer is another controller.
type peer struct {
	address string // of its API
	up      bool   // as the leader last saw it
	holder  bool
}

// peers lists the other controllers in the order in which to ask them: the holder of an upload,
// those that are up, and the rest.
func (m *Mirror) peers(r store.Reader, holder string) []peer {
	var first, up, down []peer
	for row := range state.Controllers.All(r) {
		p := peer{
			address: row.Addresses.API,
			up:      row.Down.IsZero() && row.Report.Cause == "" && row.Report.Member != 0,
			holder:  row.Addresses.API == holder,
		}
		switch {
		case p.address == m.Own, row.Role != cluster.ControllerLearner && row.Role != cluster.ControllerVoter:
		case p.holder:
			first = append(first, p)
		case p.up:
			up = append(up, p)
		default:
			down = append(down, p)
		}
	}
	return slices.Concat(first, up, down)
}

// ServeHTTP serves this controller's own blobs below api.PeerBlobPath. The caller has checked that
// the request comes from a controller.
func (m *Mirror) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	digest := path.Base(r.URL.Path)
	content, err := m.Blobs.Open(digest)
	if err != nil {
		http.Error(w, err.Error(), api.ProblemOf(err).Status)
		return
	}
	defer content.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, observed{content, func() { m.noteRead(digest) }})
}

// observed is a reader that reports each read to a callback.
type observed struct {
	io.ReadSeeker
	note func()
}

func (o observed) Read(data []byte) (int, error) {
	o.note()
	return o.ReadSeeker.Read(data)
}

var (
	errLacks  = errors.New("it does not have the content")
	errSilent = errors.New("it does not answer")
)

// get requests a peer's blob from an offset to its end, and returns the number of those bytes.
func (m *Mirror) get(ctx context.Context, address, digest string, offset int64) (_ io.ReadCloser, length int64, err error) {
	request, err := http.NewRequest(http.MethodGet, "https://"+address+api.PeerBlobPath+digest, nil)
	if err != nil {
		return nil, 0, err
	}
	request.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := time.AfterFunc(m.scaled(silence), func() { cancel(errSilent) })
	defer watchdog.Stop()
	response, err := m.HTTP.Do(request.WithContext(ctx))
	if err != nil {
		if wrapped, ok := errors.AsType[*url.Error](err); ok {
			err = wrapped.Err // without the URL
		}
		cancel(nil)
		return nil, 0, err
	}
	body := &watchedBody{response.Body, watchdog, m.scaled(silence), cancel}
	switch response.StatusCode {
	case http.StatusPartialContent:
		return body, response.ContentLength, nil
	case http.StatusNotFound:
		err = errLacks
	default:
		err = errors.New("it answers " + response.Status)
	}
	return nil, 0, errors.Join(err, body.Close())
}

// watchedBody fails a read that gets no data in time. The time between reads does not count.
type watchedBody struct {
	io.ReadCloser
	watchdog *time.Timer
	limit    time.Duration
	cancel   context.CancelCauseFunc
}

func (b *watchedBody) Read(data []byte) (int, error) {
	b.watchdog.Reset(b.limit)
	defer b.watchdog.Stop()
	return b.ReadCloser.Read(data)
}

func (b *watchedBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// failure is why a peer has not supplied a content.
type failure struct {
	address string
	err     error
}

// unobtainable explains that no peer has supplied a content. The class is always ErrUnavailable,
// because the content returns with its controller, or with another upload.
func unobtainable(failures []failure) error {
	var causes []string
	for _, f := range failures {
		if !errors.Is(f.err, errLacks) {
			causes = append(causes, fmt.Sprintf("%s (%v)", f.address, f.err))
		}
	}
	if len(causes) == 0 {
		return fmt.Errorf("%w: no controller has the image's content; upload the same file again under any name", cluster.ErrUnavailable)
	}
	return fmt.Errorf("%w: only the controller at %s can have the image's content; bring it back, or upload the same file again under any name",
		cluster.ErrUnavailable, strings.Join(causes, " or "))
}
