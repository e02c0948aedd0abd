package watch

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
)

// A Mount is a writable 9p or virtiofs share.
type Mount struct {
	Tag  string
	Path string // on the host
	// MappedOwners says that QEMU stores a chown in the directory, so it cannot raise events.
	MappedOwners bool
}

// A mount's status is one of these, or begins with "incomplete: " or "off: " and gives the reason.
const (
	Starting = "starting"
	On       = "on"
)

// debounce is how long events are collected, so that the steps of one save become one change.
const debounce = 50 * time.Millisecond

// A Relay passes the host's changes in an instance's mounts on to its guest.
type Relay struct {
	// Mounts returns the mounts, and a channel that is closed when they may have changed.
	Mounts func() ([]Mount, <-chan struct{})
	// Skip reports whether a directory of the host is left unwatched.
	Skip func(path string) bool
	// MaxOpenFiles is virtiofsd's descriptor limit, below which the agent keeps the number of files
	// in the guest's cache. 0 means no limit.
	MaxOpenFiles int
	// Report is called, possibly concurrently, with each new status of a mount, and with "" when
	// the relay has stopped following it.
	Report func(tag, status string)
}

// Run relays changes until ctx ends or the agent fails. It starts the agent with the first mount.
func (r Relay) Run(ctx context.Context, g *guestos.Guest) error {
	for mounts, changed := r.Mounts(); len(mounts) == 0; mounts, changed = r.Mounts() {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
	input, requests := io.Pipe()
	answers, output := io.Pipe()
	a := &agent{requests: requests}
	session, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		defer cancel()
		defer answers.Close()
		r.serve(session, a, answers)
	})
	err := g.ServeFileEvents(session, r.MaxOpenFiles, input, output)
	cancel()
	requests.Close()
	output.Close()
	group.Wait()
	if _, failed := errors.AsType[*guestd.Error](err); a.answered.Load() || !failed && !errors.Is(err, guestos.ErrUnavailable) {
		return err
	}
	for { // another attempt would fail in the same way
		mounts, changed := r.Mounts()
		for _, m := range mounts {
			r.Report(m.Tag, fmt.Sprintf("off: the guest needs sudo, Python 3 and Linux 5.2 (%q)", err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// agent is the script in the guest. Errors of writing to it are dropped: its end stops the relay.
type agent struct {
	requests io.Writer // an io.Pipe, which keeps concurrent writes whole
	answered atomic.Bool

	mu      sync.Mutex
	last    int
	answers map[int]chan string
}

// add makes the agent follow a mount, until remove is called.
func (a *agent) add(tag string) (number int, answers <-chan string, remove func()) {
	a.mu.Lock()
	a.last++
	number = a.last
	words := make(chan string, 4) // absent, mounted, done and unmounted can be unread at once
	if a.answers == nil {
		a.answers = map[int]chan string{}
	}
	a.answers[number] = words
	a.mu.Unlock()
	fmt.Fprintf(a.requests, "%d add 0 %s\x00", number, tag)
	return number, words, func() {
		fmt.Fprintf(a.requests, "%d remove 0 \x00", number)
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.answers, number)
	}
}

// send writes one batch.
func (a *agent) send(number int, batch []change, more bool) {
	var b bytes.Buffer
	for _, c := range batch {
		fmt.Fprintf(&b, "%d %c%c %d %s\x00", number, c.pin, c.event, c.owner, c.path)
	}
	value := 0
	if more {
		value = 1
	}
	fmt.Fprintf(&b, "%d end %d \x00", number, value)
	a.requests.Write(b.Bytes())
}

// read hands out the agent's answers until they end. It drops those that nobody asked for.
func (a *agent) read(answers io.Reader) {
	for lines := bufio.NewScanner(answers); lines.Scan(); {
		var word string
		var number int
		if _, err := fmt.Sscan(lines.Text(), &word, &number); err != nil {
			continue
		}
		a.answered.Store(true)
		a.mu.Lock()
		select {
		case a.answers[number] <- word:
		default:
		}
		a.mu.Unlock()
	}
}

// serve follows each of the mounts until ctx or the agent's answers end.
func (r Relay) serve(ctx context.Context, a *agent, answers io.Reader) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		a.read(answers)
	}()
	following := map[Mount]func(){}
	for {
		mounts, changed := r.Mounts()
		if ctx.Err() != nil {
			mounts = nil
		}
		for m, stop := range following {
			if !slices.Contains(mounts, m) {
				stop()
				delete(following, m)
			}
		}
		if ctx.Err() != nil && len(following) == 0 {
			return
		}
		for _, m := range mounts {
			if following[m] == nil {
				following[m] = r.start(ctx, a, m)
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

// start follows a mount through any number of unmounts. stop returns when it has ended.
func (r Relay) start(ctx context.Context, a *agent, m Mount) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		for ctx.Err() == nil {
			if err := r.follow(ctx, a, m); err != nil {
				r.Report(m.Tag, "off: "+err.Error())
				return
			}
		}
	})
	return func() {
		cancel()
		group.Wait()
		r.Report(m.Tag, "")
	}
}

// follow waits until the guest has mounted m, and relays its changes until it is unmounted.
func (r Relay) follow(ctx context.Context, a *agent, m Mount) error {
	number, answers, remove := a.add(m.Tag)
	defer remove()
	for word := ""; word != "mounted"; {
		select {
		case <-ctx.Done():
			return nil
		case word = <-answers:
		}
		if word == "absent" {
			r.Report(m.Tag, "off: it is not mounted in the guest")
		}
	}
	status := Starting
	r.Report(m.Tag, status)
	t, err := newTree(m, hostLimits(), r.Skip)
	if err != nil {
		return err
	}
	defer t.watcher.Close()
	var due <-chan time.Time // set while events wait
	sent, settle := false, false
	for {
		if settle && !sent { // only then, so that a stalled guest cannot grow the queues
			t.settle()
			due, settle = nil, false
		}
		if !sent && (status != Starting || len(t.initial) == 0 && len(t.newDirs) == 0) && status != t.status() {
			status = t.status()
			r.Report(m.Tag, status)
		}
		if !sent && t.pending() {
			batch := t.next()
			a.send(number, batch, t.pending())
			sent = true
		}
		if due == nil && (len(t.dirty) > 0 || t.overflow) {
			due = time.After(debounce)
		}
		select {
		case <-ctx.Done():
			return nil
		case word := <-answers:
			if word == "unmounted" {
				return nil
			}
			sent = false
		case e := <-t.watcher.Events:
			t.note(e)
		case <-t.lost:
			t.overflow = true
		case <-due:
			settle = true
		}
	}
}
