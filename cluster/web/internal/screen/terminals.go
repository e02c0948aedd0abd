package screen

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// How many terminals may be open.
const (
	MaxPerSession = 8
	MaxPerTenant  = 16
	MaxTerminals  = 128
)

// openCost is roughly what it takes to allocate the largest screen.
const openCost = 10 * time.Millisecond

// A Key names a terminal. A browser session has at most one in each instance, and cannot name
// those of other sessions.
type Key struct {
	Session  string // a secret of the browser session
	Tenant   string // id
	Instance string // id
}

// Terminals holds the terminals of a process. The zero value is ready to use.
type Terminals struct {
	Budget Budget

	mu   sync.Mutex
	open map[Key]*Terminal
}

// Find returns a terminal, which may have ended, or nil.
func (ts *Terminals) Find(key Key) *Terminal {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.open[key]
}

// Open runs a program on a new terminal, unless the key's terminal is still running: then it
// returns that. The command is only for display. The program outlives ctx.
func (ts *Terminals) Open(ctx context.Context, key Key, command string, size cluster.TerminalSize, program Program) (*Terminal, error) {
	pay := ts.Budget.account(key.Tenant)
	if err := sleep(ctx, pay(openCost)); err != nil {
		return nil, err
	}
	size = clamp(size)
	emulator := newEmulator(size)

	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.open[key]; t != nil {
		if !t.ended() {
			return t, nil
		}
		delete(ts.open, key)
	}
	if err := ts.makeRoom(key); err != nil {
		return nil, err
	}
	id := rand.Text()
	life, cancel := context.WithCancelCause(context.Background())
	t := &Terminal{
		ID:       id,
		Command:  command,
		pay:      pay,
		cancel:   cancel,
		sizes:    make(chan cluster.TerminalSize, 1),
		done:     make(chan struct{}),
		emulator: emulator,
		history:  &emulator.history,
	}
	// The timer must not refer to the terminal: it would keep a replaced one in memory.
	t.idle = time.AfterFunc(IdleTime, func() { ts.remove(func(other *Terminal) bool { return other.ID == id }) })
	if ts.open == nil {
		ts.open = map[Key]*Terminal{}
	}
	ts.open[key] = t
	go t.run(life, program, size)
	return t, nil
}

// makeRoom checks the limits. Where one is reached, it first drops terminals that have ended.
func (ts *Terminals) makeRoom(key Key) error {
	for _, limit := range []struct {
		most    int
		counts  func(Key) bool
		problem string
	}{
		{MaxPerSession, func(k Key) bool { return k.Session == key.Session }, "you have %d terminals open, which is the limit; end one of them"},
		{MaxPerTenant, func(k Key) bool { return k.Tenant == key.Tenant }, "this tenant has %d terminals open, which is the limit; end one, or use `ciao exec`"},
		{MaxTerminals, func(Key) bool { return true }, "this web server has %d terminals open, which is the limit; try again later, or use `ciao exec`"},
	} {
		var counted []Key
		for k := range ts.open {
			if limit.counts(k) {
				counted = append(counted, k)
			}
		}
		n := len(counted)
		for _, k := range counted {
			if n >= limit.most && ts.open[k].ended() {
				delete(ts.open, k)
				n--
			}
		}
		if n >= limit.most {
			return fmt.Errorf("%w: "+limit.problem, cluster.ErrConflict, limit.most)
		}
	}
	return nil
}

// remove ends and drops terminals.
func (ts *Terminals) remove(match func(*Terminal) bool) {
	var ending sync.WaitGroup
	defer ending.Wait()
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for k, t := range ts.open {
		if match(t) {
			delete(ts.open, k)
			ending.Go(t.End)
		}
	}
}
