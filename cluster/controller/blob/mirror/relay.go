package mirror

import (
	"context"
	"errors"
	"io"

	"github.com/ciaocloud/ciao/cluster"
)

// Open opens a content for reading until ctx ends. If this controller lacks it, Open moves its copy
// forward in the queue and reads from another controller, so that the caller waits neither for the
// copy nor for disk space. ErrUnavailable: no controller that answers has it.
func (m *Mirror) Open(ctx context.Context, digest string) (io.ReadSeekCloser, error) {
	content, err := m.Blobs.Open(digest)
	if !errors.Is(err, cluster.ErrNotFound) {
		return content, err
	}
	m.request(digest)
	var failures []failure
	for _, p := range m.peers(m.Store.Latest(), "") {
		body, size, err := m.get(ctx, p.address, digest, 0)
		if err != nil {
			failures = append(failures, failure{p.address, err})
			continue
		}
		remote := &relay{body: body, get: func(offset int64) (io.ReadCloser, int64, error) { return m.get(ctx, p.address, digest, offset) }}
		return struct {
			io.ReadSeeker
			io.Closer
		}{io.NewSectionReader(remote, 0, size), remote}, nil
	}
	return nil, unobtainable(failures)
}

// relay reads a peer's blob. Consecutive reads share one request.
type relay struct {
	get  func(offset int64) (io.ReadCloser, int64, error)
	body io.ReadCloser
	next int64 // the offset of body's next byte
}

func (r *relay) ReadAt(data []byte, offset int64) (int, error) {
	if offset != r.next {
		body, _, err := r.get(offset)
		if err != nil {
			return 0, err
		}
		r.body.Close()
		r.body, r.next = body, offset
	}
	n, err := io.ReadFull(r.body, data)
	r.next += int64(n)
	return n, err
}

func (r *relay) Close() error { return r.body.Close() }
