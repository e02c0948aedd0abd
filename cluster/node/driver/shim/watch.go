package shim

import (
	"context"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// upkeepEvery is the interval of a watch's upkeep.
const upkeepEvery = time.Minute

// endWatch reports changes of instances, and the ends of their programs, whoever started them. Each
// program has a goroutine that sleeps in the poller.
type endWatch struct {
	*Carriers
	ctx     context.Context // of the watch
	list    func(ctx context.Context) ([]driver.Status, error)
	changes chan string
	awaited map[string]pidfd.ID // by instance
	marked  map[string]mark     // by instance
	group   sync.WaitGroup
}

// Watch sends the id of every instance for which Changed is called or whose program ends. An empty
// id means that something was missed. The channel is closed when ctx ends. list is the driver's
// List. upkeep is called every minute with the running instances; it may be nil.
func (c *Carriers) Watch(ctx context.Context, list func(context.Context) ([]driver.Status, error), upkeep func(ctx context.Context, running []string)) <-chan string {
	out := make(chan string)
	watch := &endWatch{Carriers: c, ctx: ctx, list: list, changes: make(chan string, 64), awaited: map[string]pidfd.ID{}, marked: map[string]mark{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watchers == nil {
		c.watchers = map[chan string]bool{}
	}
	c.watchers[watch.changes] = true
	go watch.run(upkeep, out) // until ctx ends
	return out
}

func (w *endWatch) run(upkeep func(ctx context.Context, running []string), out chan<- string) {
	defer close(out)
	defer w.group.Wait()
	defer w.unwatch()
	w.all()
	tick := time.NewTicker(upkeepEvery)
	defer tick.Stop()
	var marks <-chan time.Time
	if w.Timed {
		marks = time.Tick(markEvery)
	}
	for {
		select {
		case <-w.ctx.Done():
			return
		case <-marks:
			for id := range w.awaited {
				w.marked[id] = w.Carrier(id).markOutput(w.marked[id])
			}
		case <-tick.C:
			if upkeep != nil {
				upkeep(w.ctx, w.running())
			}
		case id := <-w.changes:
			w.look(id)
			select {
			case out <- id:
			case <-w.ctx.Done():
				return
			}
		}
	}
}

func (w *endWatch) unwatch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.watchers, w.changes)
}

// Changed reports an instance to all watchers. A watcher that is too slow gets an empty id.
func (c *Carriers) Changed(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for changes := range c.watchers {
		if len(changes) == cap(changes)-1 {
			id = ""
		}
		select {
		case changes <- id:
		default: // the channel is full, and its last entry is the empty id
		}
	}
}

// look begins to wait for a new program; an empty id means all of them.
func (w *endWatch) look(id string) {
	if id == "" {
		w.all()
		return
	}
	carrier := w.Carrier(id)
	if carrier.starting() {
		w.group.Go(func() {
			if carrier.awaitRecord(w.ctx) == nil {
				w.Changed(id)
			}
		})
		return
	}
	script, program := carrier.processes()
	if script.PID == 0 {
		delete(w.awaited, id)
		delete(w.marked, id)
		return
	}
	if w.awaited[id] == script {
		return
	}
	w.awaited[id] = script
	w.group.Go(func() {
		running, ended := context.WithCancel(w.ctx)
		defer ended()
		if w.Watchdog > 0 {
			w.group.Go(func() {
				if pidfd.KillIfFrozen(running, program.PID, program.Signal, w.Watchdog) {
					w.Logger.Warn("killed a program that was frozen", "instance", id, "pid", program.PID)
				}
			})
		}
		if script.Wait(w.ctx) == nil {
			w.Changed(id)
		}
	})
}

func (w *endWatch) all() {
	for _, id := range w.running() {
		w.look(id)
	}
}

func (w *endWatch) running() []string {
	all, err := w.list(w.ctx)
	if err != nil {
		w.Logger.Warn("cannot list the instances that run; exits may be noticed late", "error", err)
	}
	return driver.RunningIDs(all)
}
