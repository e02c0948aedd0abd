// Package edgesim simulates an edge of up to millions of members on the real package view.
//
// Members decide only by their own views. The simulation supplies the world around them: it
// delivers or loses messages, replaces members, and starts and stops containers. Time advances in
// steps of a second, and messages take no time. A result depends only on the Config.
package edgesim

import (
	"context"
	"math"
	"math/rand/v2"
	"time"
	"unsafe"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/view"
)

const (
	tick = time.Second
	// lifetime is the mean life of a container. At 80 % use it gives about the request rate of
	// CARAVELA's simulator: 1.2 % of the members every 20 s.
	lifetime = 25 * time.Minute
	// The first half of the warm-up turns the containers over this often, so that their
	// distribution forgets the empty edge. The second half runs at the normal rate.
	warmUpLifetimes = 3

	indexBits  = 24
	maxMembers = 1 << indexBits
	maxTime    = 7 * 24 * time.Hour
)

// Config says what to simulate.
type Config struct {
	Members int
	Use     float64 // share of the scarcer resource, CPUs or memory, that the containers should take
	Churn   float64 // share of the members that leave per hour, each replaced by a new one
	Loss    float64 // share of the messages that are lost
	// MemoryScale multiplies the memory of CARAVELA's requests. With 0 they need only CPUs.
	MemoryScale float64
	WarmUp      time.Duration // simulated before the measurement
	Duration    time.Duration // of the measurement
	Seed        uint64
	// Progress, if set, is called often with the share of the work that is done.
	Progress func(done float64)
}

// Validate returns an error of class cluster.ErrInvalid that names each bad field.
func (c Config) Validate() error {
	var p cluster.Problems
	p.AddIf(c.Members < 1 || c.Members > maxMembers, "members", "%d must be from 1 to %d", c.Members, maxMembers)
	// The negated comparisons also reject NaN.
	p.AddIf(!(c.Use > 0 && c.Use <= 1), "use", "%g must be a share above 0 and at most 1, such as 0.8", c.Use)
	p.AddIf(!(c.Churn >= 0 && c.Churn <= 60), "churn", "%g must be from 0 to 60; 0.1 replaces a tenth of the members per hour", c.Churn)
	p.AddIf(!(c.Loss >= 0 && c.Loss <= 0.9), "loss", "%g must be a share from 0 to 0.9", c.Loss)
	p.AddIf(!(c.MemoryScale >= 0 && c.MemoryScale <= 10), "memory-scale", "%g must be from 0 to 10; 1 is CARAVELA's requests", c.MemoryScale)
	p.AddIf(c.WarmUp < 0 || c.WarmUp > maxTime, "warm-up", "%s must be from 0s to %gh", c.WarmUp, maxTime.Hours())
	p.AddIf(c.Duration < view.Interval || c.Duration > maxTime, "duration", "%s must be from %s to %gh", c.Duration, view.Interval, maxTime.Hours())
	return p.Err()
}

// Bytes estimates the live memory of a simulation.
func (c Config) Bytes() int64 {
	const lists = 96 // of containers and calls, for each member
	return int64(c.Members) * int64(unsafe.Sizeof(memberView{})+unsafe.Sizeof(member{})+lists)
}

// id is both the id and the address of a member: its index, and above that a count of the members
// that had the index before it.
type id uint32

func (i id) index() int { return int(i % maxMembers) }

type (
	memberView = view.View[id, id]
	message    = view.Message[id, id]
)

// member is the truth about a member, which other members know only through their views.
type member struct {
	id          id
	total, free view.Room
}

type world struct {
	config  Config
	now     time.Duration
	random  *rand.Rand
	members []member
	views   []memberView
	shards  [shardCount]shard
	serial  network // for the calls outside the gossip rounds
	load
}

// Run simulates an edge. It returns the error of ctx if that ends first.
func Run(ctx context.Context, c Config) (Report, error) {
	if err := c.Validate(); err != nil {
		return Report{}, err
	}
	c.WarmUp, c.Duration = c.WarmUp.Truncate(tick), c.Duration.Truncate(tick)
	if c.Progress == nil {
		c.Progress = func(float64) {}
	}
	w := newWorld(c)
	const founding = time.Minute // takes about as long as this much simulated time
	progress := func(done time.Duration) error {
		c.Progress(float64(done) / float64(founding+c.WarmUp+c.Duration))
		return ctx.Err()
	}
	for i := range c.Members {
		w.create(i, id(i), i)
		if i%4096 == 0 {
			if err := progress(founding / time.Duration(c.Members) * time.Duration(i)); err != nil {
				return Report{}, err
			}
		}
	}
	var m measurement
	for w.now < c.WarmUp+c.Duration {
		if w.now == c.WarmUp {
			w.resetUpkeep()
		}
		w.now += tick
		w.churn()
		w.gossip()
		w.stopContainers()
		w.startContainers()
		if w.now > c.WarmUp {
			w.sample(&m)
		}
		if err := progress(founding + w.now); err != nil {
			return Report{}, err
		}
	}
	return w.report(&m), nil
}

func newWorld(c Config) *world {
	w := &world{
		config:  c,
		random:  rand.New(rand.NewPCG(c.Seed, 0)),
		members: make([]member, c.Members),
		views:   make([]memberView, c.Members),
	}
	for size, s := range requestSizes {
		w.needs[size] = s.room
		w.needs[size].MemoryMiB = int32(math.Ceil(float64(s.room.MemoryMiB) * c.MemoryScale))
	}
	w.serial = network{world: w, random: w.random}
	w.placing = w.serial
	for i := range w.shards {
		w.shards[i].network = network{world: w, random: rand.New(rand.NewPCG(c.Seed, uint64(i+1)))}
	}
	return w
}

// hurried reports whether the first half of the warm-up is running.
func (w *world) hurried() bool { return w.now <= w.config.WarmUp/2 }

// turnover returns the share of the containers that stop in this tick.
func (w *world) turnover() float64 {
	life := lifetime
	if w.hurried() {
		life = max(min(life, w.config.WarmUp/2/warmUpLifetimes), tick)
	}
	return float64(tick) / float64(life)
}

func (w *world) alive(i id) bool { return w.members[i.index()].id == i }

// create puts a new member at an index. It joins through one of the first contacts members.
func (w *world) create(index int, name id, contacts int) {
	room := memberSizes[draw(w.random, memberSizes)].room
	w.members[index] = member{id: name, total: room}
	v := &w.views[index]
	v.Reset(view.Config[id, id]{ID: name, Addr: name, Seed: w.random.Uint64()})
	w.capacity.add(room, 1)
	w.setFree(index, room)

	if contacts == 0 || len(w.members) == 1 {
		return
	}
	for {
		// The user repeats a join that fails.
		if contact := w.random.IntN(contacts); contact != index && w.serial.swap(index, w.members[contact].id) {
			break
		}
	}
	for v.Pause() < view.Interval {
		if partner, ok := v.Partner(w.now); ok {
			w.serial.swap(index, partner.Addr)
		}
	}
}

// churn removes members without notice, together with their containers, and adds as many.
func (w *world) churn() {
	for range w.events(float64(len(w.members)) * w.config.Churn * tick.Hours()) {
		index := w.random.IntN(len(w.members))
		old := w.members[index]
		w.setFree(index, view.Room{})
		w.capacity.add(old.total, -1)
		w.create(index, old.id+maxMembers, len(w.members))
	}
}

// events rounds mean up or down at random, so that the expected value is mean.
func (w *world) events(mean float64) int { return int(math.Floor(mean + w.random.Float64())) }
