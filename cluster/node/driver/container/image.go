package container

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// pullSilence is how long a registry may send nothing before a pull is given up.
const pullSilence = 2 * time.Minute

// pull is a pull, or a load, of one image, for all who wait for the image.
type pull struct {
	mu        sync.Mutex
	listeners []func(message string)
	done      chan struct{}
	err       error // set before done is closed
}

// fetch gets a missing image.
func (s *imageStore) fetch(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	switch reference := s.reference(instance); {
	case instance.Image != nil:
		return s.join(ctx, reference, progress, func(tell func(string)) error { return s.load(*instance.Image, reference, tell) })
	case instance.Spec.Pull == cluster.PullNever:
		return fmt.Errorf("the node's engine does not have it, and the workload forbids pulling (pull: never): %w", cluster.ErrNotFound)
	case reserved(reference): // a pull would replace another tenant's image
		return fmt.Errorf("the node's engine does not have it, and ciao pulls nothing from this repository: %w", cluster.ErrNotFound)
	}
	return cluster.WithCause(s.pullFor(ctx, instance, progress), cluster.CausePull)
}

// join runs get once for all who wait with the same key. It continues if one of them leaves.
func (s *imageStore) join(ctx context.Context, key string, progress func(step, message string), get func(tell func(string)) error) error {
	found, joined := s.pulls.LoadOrStore(key, &pull{done: make(chan struct{})})
	running := found.(*pull)
	if !joined {
		s.owned.Go(func() {
			defer close(running.done)
			running.err = get(running.tell)
			s.pulls.Delete(key)
		})
	}
	heard := make(chan string, 1)
	running.listen(func(message string) {
		select {
		case heard <- message:
		default: // the earlier message stays
		}
	})
	for {
		select {
		case message := <-heard:
			progress("pull", message)
		case <-running.done:
			return running.err
		case <-ctx.Done():
			return classify("pull", ctx.Err())
		}
	}
}

func (p *pull) listen(listener func(string)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listeners = append(p.listeners, listener)
}

func (p *pull) tell(message string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, listener := range p.listeners {
		listener(message)
	}
}

// pull makes one attempt to pull an image, for all who wait with the same key. If a later one may
// succeed, the error is cluster.ErrUnavailable, for which the launcher retries, and pull delays
// that attempt. If anonymous names the image, the registry is asked first whether it wants a pause.
func (s *imageStore) pull(ctx context.Context, key, anonymous string, progress func(step, message string), attempt func(tell func(string)) error) error {
	if err := s.retries.await(ctx, key, progress); err != nil {
		return err
	}
	return s.join(ctx, key, progress, func(tell func(string)) error {
		asked := s.retryAfter(anonymous)
		err := fmt.Errorf("the registry asks for a pause of %s", asked)
		if asked == 0 {
			err = attempt(tell)
		}
		if err == nil || engineFailed(err) || classified(err) {
			s.retries.forget(key)
			return classify("pull", err)
		}
		return s.retries.failed(key, err, asked)
	})
}

// pullNow pulls an image. login is encoded, or empty.
func (s *imageStore) pullNow(reference, login string, tell func(string)) error {
	download := func(ctx context.Context) error {
		return s.recordPull(ctx, reference, func() error { return s.download(ctx, reference, login, tell) })
	}
	if s.config.WrapPull != nil {
		return s.config.WrapPull(s.life, reference, download)
	}
	return download(s.life)
}

// download gives up when the registry sends nothing for pullSilence.
func (s *imageStore) download(ctx context.Context, reference, login string, tell func(string)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(pullSilence, func() {
		cancel(fmt.Errorf("the registry sent nothing for %s", pullSilence))
	})
	defer silence.Stop()
	stream, err := s.engine().ImagePull(ctx, reference, image.PullOptions{RegistryAuth: login})
	if err == nil {
		defer stream.Close()
		err = readPull(stream, func(message string) { silence.Reset(pullSilence); tell(message) })
	}
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// readPull reads the engine's JSON messages to the end, reports the progress of all layers
// together, and returns the error that the messages may carry.
func readPull(stream io.Reader, tell func(string)) error {
	type layer struct{ Current, Total int64 }
	layers := map[string]layer{}
	decoder := json.NewDecoder(stream)
	for {
		var line struct {
			ID, Status     string
			ProgressDetail layer
			streamError
		}
		if err := decoder.Decode(&line); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := line.err(); err != nil {
			return err
		}
		if line.Status == "Downloading" && line.ProgressDetail.Total > 0 {
			layers[line.ID] = line.ProgressDetail
		}
		var sum layer
		for _, l := range layers {
			sum.Current, sum.Total = sum.Current+l.Current, sum.Total+l.Total
		}
		if sum.Total == 0 {
			tell(strings.TrimSpace(line.ID + " " + line.Status))
			continue
		}
		tell(fmt.Sprintf("downloading, %d of %d MiB", sum.Current>>20, sum.Total>>20))
	}
}

// streamError is the error in a JSON message of the engine. The field Error is deprecated.
type streamError struct {
	Error       string
	ErrorDetail struct{ Message string }
}

func (e streamError) err() error {
	if message := cmp.Or(e.ErrorDetail.Message, e.Error); message != "" {
		return refusal(message)
	}
	return nil
}

// refusal is an error message of the engine that says an image is not available.
type refusal string

func (r refusal) Error() string { return string(r) }

// engineFailed says whether a pull failed because of the engine, and not the registry or the image.
func engineFailed(err error) bool {
	return client.IsErrConnectionFailed(err) || errors.Is(err, io.ErrUnexpectedEOF) || full(err.Error()) ||
		strings.Contains(err.Error(), "context canceled") // the engine is shutting down
}
