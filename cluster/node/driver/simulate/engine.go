// Package simulate is a driver whose instances consist of nothing but timing, so that one process
// can run thousands of them in tests and measurements. It keeps the contract of package driver, and
// the same seed always gives the same times and failures, in real time or in a testing/synctest
// bubble. Start reading at [Engine].
package simulate

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Step is a call that takes time and may fail.
type Step string

// Steps of an instance.
const (
	Create Step = "create"
	Start  Step = "start"
	Stop   Step = "stop"
	Delete Step = "delete"
	Attach Step = "attach"
	Detach Step = "detach"
)

// Range is from how long to how long a step takes; the seed decides.
type Range struct{ Min, Max time.Duration }

// Failure makes a step of the instances whose name matches fail.
type Failure struct {
	Name  string // pattern (path.Match); empty matches all
	Step  Step
	Err   error // what the driver returns, wrapped; of a class of package cluster
	Times int   // how often it fails for one instance before it works; 0 is always
	// Share of the matching (instance, generation) pairs that it strikes, from 0 to 1; 0 is all.
	// The seed decides which.
	Share float64
}

// Config is how an engine behaves; its zero value is quick and never fails.
type Config struct {
	Kind     cluster.Kind // empty is cluster.KindContainer
	Seed     uint64
	Takes    map[Step]Range
	Failures []Failure
	// Changed, when set, gets the status of an instance at the instant at which it may have
	// changed, Absent when it is there no more. The engine waits for it: it must return at once,
	// and must not call the engine.
	Changed func(driver.Status)
}

// Engine keeps simulated instances, and outlives the drivers over it as a real engine outlives a
// launcher. The seed, the instance and the step decide how long a step takes and whether it fails;
// the order of calls does not. Its methods may be called from many goroutines.
type Engine struct {
	config Config

	mu        sync.Mutex
	instances map[string]*instance
	watchers  map[*watcher]struct{}
	frozen    chan struct{} // closed by Thaw; nil while the engine answers
}

// instance is one simulated carrier; Engine.mu guards it.
type instance struct {
	wanted   recipe
	status   driver.Status
	failures map[int]int // how often each failure has happened
	timer    *time.Timer // ends it by itself
	paused   bool
}

// recipe holds only the fields of driver.Instance that the engine needs, to save memory in large
// simulations.
type recipe struct {
	ID, Name   string
	Generation uint64
	Command    []string
	Resources  cluster.Resources
	Volumes    []driver.Volume
}

func recipeOf(i driver.Instance) recipe {
	return recipe{
		ID:         i.ID,
		Name:       i.Name,
		Generation: i.Generation,
		Command:    i.Spec.Command,
		Resources:  i.Spec.Requirements.Resources(),
		Volumes:    i.Volumes,
	}
}

// NewEngine makes an engine without instances.
func NewEngine(config Config) *Engine {
	if config.Kind == "" {
		config.Kind = cluster.KindContainer
	}
	return &Engine{config: config, instances: map[string]*instance{}, watchers: map[*watcher]struct{}{}}
}

// Interrupt ends every running instance as a crash of the machine does, and lets watchers know that
// they missed something.
func (e *Engine) Interrupt() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, i := range e.instances {
		if i.status.Condition == driver.Running {
			i.end(255, "the engine went down under it")
			i.status.Interrupted = true
		}
	}
	e.tell("")
}

// Freeze makes every call wait, until Thaw or its context's end.
func (e *Engine) Freeze() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.frozen == nil {
		e.frozen = make(chan struct{})
	}
}

// Thaw ends Freeze.
func (e *Engine) Thaw() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.frozen != nil {
		close(e.frozen)
		e.frozen = nil
	}
}

// Len is the number of instances that are there.
func (e *Engine) Len() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.instances)
}

// takes is how long a step of an instance takes.
func (e *Engine) takes(id string, step Step) time.Duration {
	r := e.config.Takes[step]
	if r.Max <= r.Min {
		return r.Min
	}
	return r.Min + time.Duration(e.random(fmt.Sprintf("%s/%s", id, step)).Int64N(int64(r.Max-r.Min)))
}

// random gives the numbers that belong to something by the seed.
func (e *Engine) random(what string) *rand.Rand {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(what))
	return rand.New(rand.NewPCG(e.config.Seed, hash.Sum64()))
}

// fails is the error that a step of an instance has this time.
func (e *Engine) fails(i *instance, step Step) error {
	for n, failure := range e.config.Failures {
		matched, err := path.Match(failure.Name, i.wanted.Name)
		if failure.Step != step || failure.Name != "" && (err != nil || !matched) {
			continue
		}
		if failure.Share > 0 && e.random(fmt.Sprintf("%s/%d/failure %d", i.wanted.ID, i.wanted.Generation, n)).Float64() >= failure.Share {
			continue
		}
		if failure.Times == 0 || i.failures[n] < failure.Times {
			i.failures[n]++
			return fmt.Errorf("simulated %s of instance %s: %w", step, i.wanted.Name, failure.Err)
		}
	}
	return nil
}

// end records the end of a running instance.
func (i *instance) end(code int, reason string) {
	if i.timer != nil {
		i.timer.Stop()
	}
	i.paused = false
	i.status.Condition, i.status.ExitCode, i.status.Reason, i.status.Finished = driver.Ended, &code, reason, time.Now()
}

// behaviour is what an instance's command makes it do. Without a command it runs until it is
// stopped. "exit N" ends at once with code N, and "exit N after D" after a time such as 10s.
// "ignore stop" runs until it is killed. "flood" exits with code 0, and overflows its log.
type behaviour struct {
	exits    bool
	code     int
	after    time.Duration
	stubborn bool
}

// parse reads a command of the package's small language; its words may be one argument or several.
func parse(command []string) (behaviour, error) {
	words := strings.Fields(strings.Join(command, " "))
	var (
		b   behaviour
		err error
	)
	switch {
	case len(words) == 0:
	case strings.Join(words, " ") == "ignore stop":
		b.stubborn = true
	case floods(command):
		b.exits = true
	case words[0] == "exit" && (len(words) == 2 || len(words) == 4 && words[2] == "after"):
		b.exits = true
		if b.code, err = strconv.Atoi(words[1]); err == nil && len(words) == 4 {
			b.after, err = time.ParseDuration(words[3])
		}
	default:
		err = fmt.Errorf("use `exit N`, `exit N after D`, `ignore stop`, `flood`, or no command")
	}
	if err != nil {
		return b, fmt.Errorf("simulated command %q: %w: %w", command, cluster.ErrInvalid, err)
	}
	return b, nil
}

func floods(command []string) bool { return len(command) == 1 && command[0] == "flood" }
