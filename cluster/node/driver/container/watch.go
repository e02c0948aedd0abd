package container

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"

	"github.com/ciaocloud/ciao/internal/wait"
)

// Delays between attempts to reach the engine.
const (
	firstRetry = 50 * time.Millisecond
	lastRetry  = 2 * time.Second
)

// Watch follows the engine's events. A slow receiver loses nothing, because each id waits once.
func (d *Driver) Watch(ctx context.Context) <-chan string {
	changed, out := make(chan string), make(chan string)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(d.life, cancel)
	var follower sync.WaitGroup
	follower.Go(func() { d.follow(ctx, changed) })
	d.owned.Go(func() {
		defer close(out)
		defer follower.Wait()
		defer cancel()
		defer stop()
		relay(ctx, changed, out)
	})
	return out
}

// relay passes on ids in the order of their first mention, and keeps accepting them while the
// receiver is busy.
func relay(ctx context.Context, in <-chan string, out chan<- string) {
	var waiting []string
	known := map[string]bool{}
	for {
		var (
			next string
			to   chan<- string
		)
		if len(waiting) > 0 {
			next, to = waiting[0], out
		}
		select {
		case id := <-in:
			if !known[id] {
				known[id] = true
				waiting = append(waiting, id)
			}
		case to <- next:
			delete(known, next)
			waiting = waiting[1:]
		case <-ctx.Done():
			return
		}
	}
}

// follow keeps an event stream open until ctx ends.
func (d *Driver) follow(ctx context.Context, changed chan<- string) {
	for retries := 0; ctx.Err() == nil; retries++ {
		worked, err := d.stream(ctx, changed)
		if worked {
			retries = 0
			d.hooking.forget()
			d.reserved.Store(nil)
			// the engine may be gone; this finds out at once
			send(ctx, changed, "")
		}
		retry := wait.Backoff(firstRetry, lastRetry, retries)
		d.log.Debug("the Docker Engine's event stream ended; reconnecting", "error", err, "retry", retry)
		if wait.Sleep(ctx, retry) != nil {
			return
		}
	}
}

// stream sends the ids of one event stream. The first is empty, because something may have been
// missed before.
func (d *Driver) stream(ctx context.Context, changed chan<- string) (worked bool, err error) {
	if err := d.ready(ctx); err != nil {
		return false, err
	}
	filter := d.mine()
	filter.Add("type", string(events.ContainerEventType))
	for _, action := range []events.Action{events.ActionCreate, events.ActionStart, events.ActionKill, events.ActionDie, events.ActionOOM, events.ActionDestroy} {
		filter.Add("event", string(action))
	}
	ctx, cancel := context.WithCancel(ctx) // ends the client's goroutine
	defer cancel()
	// the engine answers before it subscribes, but it also sends events from before
	since := time.Now()
	messages, errs := d.engine().Events(ctx, events.ListOptions{Since: stamp(since), Filters: filter})
	select {
	case err := <-errs:
		return false, err
	default:
	}
	if !send(ctx, changed, "") {
		return true, ctx.Err()
	}
	d.owned.Go(func() { d.logs.listenAll(ctx) })
	d.owned.Go(func() {
		if err := d.images.configs.collect(ctx); err != nil && ctx.Err() == nil {
			d.log.Warn("cannot clean up after an earlier launcher or engine", "error", err)
		}
	})
	for {
		select {
		case message := <-messages:
			id := message.Actor.Attributes[LabelInstance]
			d.seen.event(id, message)
			if message.Action != events.ActionKill && !send(ctx, changed, id) {
				return true, ctx.Err()
			}
		case err := <-errs:
			if ctx.Err() == nil {
				d.seen.breakAt(time.Now())
			}
			return true, err
		}
	}
}

func send(ctx context.Context, changed chan<- string, id string) bool {
	select {
	case changed <- id:
		return true
	case <-ctx.Done():
		return false
	}
}

// stamp is a time in the engine's form: seconds and nanoseconds.
func stamp(at time.Time) string {
	return fmt.Sprintf("%d.%09d", at.Unix(), at.Nanosecond())
}
