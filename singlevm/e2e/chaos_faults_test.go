package e2e

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// deck deals each of its cards once, in random order, before any comes again.
type deck[T any] struct {
	random      *rand.Rand
	cards, left []T
}

func newDeck[T any](random *rand.Rand, cards ...T) *deck[T] {
	return &deck[T]{random: random, cards: cards}
}

func (d *deck[T]) deal() T {
	if len(d.left) == 0 {
		d.left = slices.Clone(d.cards)
		d.random.Shuffle(len(d.left), func(i, j int) { d.left[i], d.left[j] = d.left[j], d.left[i] })
	}
	card := d.left[0]
	d.left = d.left[1:]
	return card
}

// strike is a fault of one of a kind of victims.
type strike struct{ fault, victim string }

func (s strike) String() string { return s.fault + " " + s.victim }

// What is done to victims.
const (
	kill   = "kill"   // SIGKILL; whoever keeps a daemon starts it again
	freeze = "freeze" // SIGSTOP
	part   = "part"   // no packet of it reaches the others, and none of theirs reaches it
)

const (
	engineName = "dockerd"
	nodeName   = "node"
)

// strikes are all faults of all kinds of victims.
func strikes() []strike {
	var all []strike
	for _, victim := range []string{"controller", "scheduler", "launcher", "cnci", "dhcp", engineName} {
		all = append(all, strike{kill, victim}, strike{freeze, victim})
	}
	for _, victim := range []string{"controller", "scheduler", nodeName} {
		all = append(all, strike{part, victim})
	}
	return all
}

// breakage is a fault that is in force.
type breakage struct {
	mend func()
	last int // round that it lasts until
}

// strike has something fail. What has failed already, or has to work for this, is healed first.
func (c *chaos) strike(round int, s strike) {
	c.Helper()
	var on string
	var mend func()
	switch {
	case s.fault == part && s.victim == nodeName:
		on, mend = c.partNode()
	case s.fault == part:
		on = "ways of the " + s.victim
		c.heal(on)
		mend = c.partDaemon(s.victim)
	case s.victim == engineName:
		on, mend = engineName, c.strikeEngine(s.fault)
	default:
		on, mend = c.strikeDaemon(s)
	}
	c.Logf("round %d: %s (%s)", round, s, on)
	c.struck[s]++
	if mend != nil {
		c.broken[on] = breakage{mend, round + max(0, c.random.IntN(3*longest)-2*longest)}
	}
}

// longest is how many rounds a fault may last; most are over within their own.
const longest = 8

// strikeDaemon kills or freezes one of a kind of daemons.
func (c *chaos) strikeDaemon(s strike) (on string, mend func()) {
	c.Helper()
	p := c.victim(s.victim)
	on = fmt.Sprintf("%s, process %d", filepath.Base(filepath.Dir(p.Args[len(p.Args)-1])), p.PID)
	c.heal(on)
	if s.fault == kill {
		machinetest.Kill(c, p)
		return on, nil
	}
	c.signal(p, syscall.SIGSTOP)
	return on, func() { c.signal(p, syscall.SIGCONT) }
}

// victim is one of a kind of daemons, which runs. There may be none for a while, and for longer
// because of what is broken elsewhere.
func (c *chaos) victim(kind string) machinetest.Process {
	c.Helper()
	var found []machinetest.Process
	began := time.Now()
	machinetest.Eventually(c, "there is a "+kind+" to strike", chaosLimit, func() bool {
		if found = c.daemon(kind); len(found) == 0 && time.Since(began) > requestLimit {
			c.healAll()
		}
		return len(found) > 0
	})
	return found[c.random.IntN(len(found))]
}

// strikeEngine kills the engine with all that it runs, or freezes it.
func (c *chaos) strikeEngine(fault string) (mend func()) {
	c.Helper()
	c.heal(engineName)
	if fault == kill {
		return machinetest.KillEngine(c)
	}
	engines := machinetest.Find(c, machinetest.Words(engineName))
	for _, p := range engines {
		c.signal(p, syscall.SIGSTOP)
	}
	return func() {
		for _, p := range engines {
			c.signal(p, syscall.SIGCONT)
		}
	}
}

// partNode parts a node from the others. Breaking and healing it need the engine.
func (c *chaos) partNode() (on string, mend func()) {
	c.Helper()
	number := strconv.Itoa(1 + c.random.IntN(chaosNodes))
	on = nodeName + " " + number
	c.heal(engineName)
	c.heal(on)
	c.must("node", "partition", number)
	return on, func() {
		c.heal(engineName)
		c.must("node", "heal", number)
	}
}

// ways are those of packets to and from the machine's own daemons: their ports, and from the
// controller also that of the scheduler, which nobody else reaches without leaving the machine.
var ways = map[string][]string{
	"scheduler":  {"ip daddr %[1]s tcp dport 8888", "ip saddr %[1]s tcp sport 8888"},
	"controller": {"ip daddr %[1]s tcp dport 8889", "ip saddr %[1]s tcp sport 8889", "oifname lo ip daddr %[1]s tcp dport 8888", "oifname lo ip saddr %[1]s tcp sport 8888"},
}

// partDaemon drops all packets on a daemon's ways. The kernel removes the table when the process
// that owns it ends, which it does with this one at the latest, however that ends.
func (c *chaos) partDaemon(name string) (mend func()) {
	c.Helper()
	var rules strings.Builder
	for _, way := range ways[name] {
		fmt.Fprintf(&rules, way+" drop; ", singlevm.HostAddress)
	}
	table := "ciao_" + singlevm.ClusterName + "_part_" + name
	owner := exec.Command("nft", "-i")
	input, err := owner.StdinPipe()
	if err == nil {
		err = owner.Start()
	}
	if err == nil {
		_, err = fmt.Fprintf(input, `table ip %s { flags owner; chain ways { %s}; `+
			`chain in { type filter hook prerouting priority -400; jump ways; }; chain out { type filter hook output priority -400; jump ways; }; }`+"\n", table, &rules)
	}
	if err != nil {
		c.Fatalf("part the %s: %v", name, err)
	}
	machinetest.Eventually(c, "the "+name+" is parted", settleLimit, func() bool { return exec.Command("nft", "list", "table", "ip", table).Run() == nil })
	return func() {
		if err := errors.Join(input.Close(), owner.Wait()); err != nil {
			c.Fatalf("join the %s: %v", name, err)
		}
	}
}

// signal signals a process, which may have been ended by whoever keeps it.
func (c *chaos) signal(p machinetest.Process, number syscall.Signal) {
	c.Helper()
	if !p.Running() {
		return
	}
	if err := syscall.Kill(p.PID, number); err != nil && err != syscall.ESRCH {
		c.Fatalf("signal %s: %v", p.Command(), err)
	}
}

// heal undoes a fault if it is in force.
func (c *chaos) heal(what string) {
	c.Helper()
	b, broken := c.broken[what]
	if !broken {
		return
	}
	delete(c.broken, what)
	b.mend()
	c.Logf("healed: %s", what)
}

// healPast undoes the faults that last no longer than until a round.
func (c *chaos) healPast(round int) {
	c.Helper()
	for _, what := range slices.Sorted(maps.Keys(c.broken)) {
		// another's mending may have healed it
		if b, broken := c.broken[what]; broken && b.last <= round {
			c.heal(what)
		}
	}
}

func (c *chaos) healAll() {
	c.Helper()
	c.healPast(math.MaxInt)
}
