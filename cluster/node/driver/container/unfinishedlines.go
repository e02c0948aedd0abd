package container

import (
	"bytes"
	"context"
	"io"
	"sync"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"
)

// The engine keeps output line by line and holds back an unfinished line. So a user would see a
// prompt, or a progress bar, too late. Therefore the driver also attaches to running containers and
// remembers the unfinished line of each stream. A line that began without a launcher is shown when
// it ends.

// attachWait is how long the engine may take to begin or end an attachment.
const attachWait = time.Second

// tail holds the unfinished lines of one container.
type tail struct {
	mu      sync.Mutex
	out     [2]unfinished // standard output and standard error
	changed chan struct{} // closed and replaced when there is more
	done    chan struct{} // closed when the run has ended
}

// unfinished is the output of one stream that the engine holds back.
type unfinished struct {
	text    []byte
	last    []byte // the line or piece before it
	kept    int    // changes whenever the engine has another record
	partway bool   // the attachment may have missed the beginning of the line
	ended   bool   // the run is over, so the engine has logged text as it is
}

func (u *unfinished) add(data []byte) {
	for part := range bytes.Lines(data) {
		whole := part[len(part)-1] == '\n'
		if u.partway {
			u.partway = !whole
			continue
		}
		u.text = append(u.text, part...)
		for len(u.text) > pieceBytes || len(u.text) == pieceBytes && !whole {
			u.keep(pieceBytes)
		}
		if whole {
			u.keep(len(u.text))
		}
	}
}

// keep notes that the engine logs the first n bytes of the text.
func (u *unfinished) keep(n int) {
	u.last = append(u.last[:0], u.text[:n]...)
	u.text = append(u.text[:0], u.text[n:]...)
	u.kept++
}

// heard receives one stream of a container.
type heard struct {
	tail   *tail
	stream int
}

func (h heard) Write(data []byte) (int, error) {
	h.tail.mu.Lock()
	defer h.tail.mu.Unlock()
	h.tail.out[h.stream].add(data)
	close(h.tail.changed)
	h.tail.changed = make(chan struct{})
	return len(data), nil
}

// now returns the unfinished output, and a channel that is closed when there is more. A nil tail
// has none.
func (t *tail) now() (out [2]unfinished, changed <-chan struct{}) {
	if t == nil {
		return out, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, stream := range t.out {
		stream.text, stream.last = bytes.Clone(stream.text), bytes.Clone(stream.last)
		out[i] = stream
	}
	return out, t.changed
}

// end marks the end of the run, and says whether that was in the middle of a long line.
func (t *tail) end() (midLine bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.out {
		stream := &t.out[i]
		stream.ended = true
		midLine = midLine || len(stream.text) > 0 && !(record{text: string(stream.last)}).endsLine()
	}
	close(t.done)
	close(t.changed)
	t.changed = make(chan struct{})
	return midLine
}

// awaitEnd waits until the output of a run that has ended has arrived.
func (t *tail) awaitEnd(ctx context.Context) {
	if t == nil {
		return
	}
	select {
	case <-t.done:
	case <-time.After(attachWait):
	case <-ctx.Done():
	}
}

// tailOf is nil for a container that does not run, unless it ended in the middle of a long line.
func (l *logReader) tailOf(id string) *tail {
	found, _ := l.tails.Load(id)
	known, _ := found.(*tail)
	return known
}

// listen attaches to a run of a container and returns when it receives all output. It does not wait
// for an engine that does not answer; then the beginning of a line may be missed.
func (l *logReader) listen(ctx context.Context, id string) { l.attach(ctx, id, false) }

// attach is listen for a container that may be running already.
func (l *logReader) attach(ctx context.Context, id string, running bool) {
	tail := &tail{changed: make(chan struct{}), done: make(chan struct{})}
	tail.out[0].partway, tail.out[1].partway = running, running
	l.tails.Store(id, tail)
	ctx, cancel := context.WithTimeout(ctx, attachWait)
	defer cancel()
	attached := make(chan struct{})
	go func() { // the client cannot cancel an attachment that a frozen engine does not answer
		defer func() {
			if !tail.end() { // else screen.add needs it until the next start or the deletion
				l.tails.CompareAndDelete(id, tail)
			}
		}()
		stream, err := l.engine().ContainerAttach(l.life, l.name(id), container.AttachOptions{Stream: true, Stdout: true, Stderr: true})
		close(attached)
		if err != nil {
			return
		}
		defer stream.Close()
		defer context.AfterFunc(l.life, stream.Close)()
		// Before Docker 23, every stream has the media type of a terminal's.
		if media, _ := stream.MediaType(); media != types.MediaTypeMultiplexedStream {
			found, known, err := l.inspect(l.life, id)
			if err != nil || !known {
				return
			}
			if found.Config.Tty {
				_, _ = io.Copy(heard{tail, 0}, stream.Reader)
				return
			}
		}
		// ends with the container's run
		_, _ = stdcopy.StdCopy(heard{tail, 0}, heard{tail, 1}, stream.Reader)
	}()
	select {
	case <-attached:
	case <-ctx.Done():
	}
}

// listenAll attaches to all running containers.
func (l *logReader) listenAll(ctx context.Context) {
	found, err := l.containers(ctx)
	if err != nil {
		return // the next event stream tries again
	}
	for _, one := range found {
		id := one.Labels[LabelInstance]
		if heard, changed := l.tailOf(id).now(); one.State == container.StateRunning && (changed == nil || heard[0].ended) {
			l.attach(ctx, id, true)
		}
	}
}
