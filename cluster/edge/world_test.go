package edge

//test:tier push

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/edgetest"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

// world is an edge of real daemons with fake hosts, on a fake network and clock. It fails the test
// when a container starts twice, or without a record on its asker's disk.
type world struct {
	t       *testing.T
	network *edgetest.Network
	// onStep is called before each dial and write, and around each call of a Host.
	onStep atomic.Pointer[func(n *node, step string)]

	mu    sync.Mutex // also guards the fake hosts
	nodes []*node
}

// node is a machine. Its host and its directory outlive its daemon.
type node struct {
	*Client
	world      *world
	dir, id    string
	address    netip.Addr
	source     netip.Addr // of its connections, if it is behind NAT
	firewalled bool       // nobody can dial it
	host       *fakeHost
	sockets    *edgetest.Network
	full       atomic.Bool // its disk
	daemon     atomic.Pointer[process]
}

type process struct {
	ctx  context.Context
	kill func()
	done chan struct{}
}

func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, network: edgetest.NewNetwork()}
		defer func() {
			w.onStep.Store(nil)
			w.network.Partition()
			for _, n := range w.nodes {
				n.kill()
			}
			for _, n := range w.nodes {
				<-n.daemon.Load().done
			}
		}()
		test(t, w)
	})
}

func address(n int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}) }

// edge starts a member for each amount of memory, and lets them meet.
func (w *world) edge(memoryMiB ...int64) []*node {
	var via *node
	for _, memory := range memoryMiB {
		via = w.add(via, memory)
	}
	time.Sleep(time.Second)
	return w.nodes
}

// add starts a member that joins via another, or creates the edge.
func (w *world) add(via *node, memoryMiB int64, options ...func(*node)) *node {
	w.t.Helper()
	n := &node{world: w, dir: w.t.TempDir(), address: address(len(w.nodes) + 1)}
	n.host = &fakeHost{node: n, memoryMiB: memoryMiB, class: edgeapi.Low, decided: map[string]error{}}
	for _, option := range options {
		option(n)
	}
	membership, err := Create(n.dir)
	if via != nil {
		dialer := peer.Dialer{Dial: w.network.Dialer(n.address)}
		membership, err = join(w.t.Context(), dialer, n.dir, n.address, via.address, must(via.Token(w.t.Context(), 0)))
	}
	if err == nil {
		err = membership.Save(n.dir)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	n.id = membership.ID()
	sockets := edgetest.NewNetwork()
	n.Client = &Client{dial: func(ctx context.Context) (net.Conn, error) {
		return sockets.Dialer(address(0))(ctx, netip.AddrPortFrom(address(1), 0))
	}}
	n.sockets = sockets
	w.mu.Lock()
	w.nodes = append(w.nodes, n)
	w.mu.Unlock()
	n.start()
	must(n.Members(w.t.Context()))
	return n
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

var errKilled = errors.New("killed")

// start starts the daemon, after the previous one has ended.
func (n *node) start() {
	if previous := n.daemon.Load(); previous != nil {
		<-previous.done
	}
	w, source := n.world, n.address
	if n.source.IsValid() {
		source = n.source
	}
	ctx, cancel := context.WithCancel(context.Background())
	listening := n.address
	p := &process{ctx: ctx, done: make(chan struct{}), kill: sync.OnceFunc(func() {
		w.network.Kill(listening)
		n.sockets.Kill(address(1))
		cancel()
	})}
	n.daemon.Store(p)
	listener := w.network.Listen(n.address)
	if n.firewalled {
		w.network.Listen(n.address).Close()
	}
	config := Config{
		Dir:      n.dir,
		Address:  n.address,
		Listener: listener,
		Socket:   n.sockets.Listen(address(1)),
		Host:     n.host,
		dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			if err := n.step("dial"); err != nil {
				return nil, err
			}
			return w.network.Dialer(source)(ctx, to)
		},
		write: func(name string, write func() error) error {
			if err := n.step("write " + name); err != nil {
				return err
			}
			if n.full.Load() {
				return cluster.DiskFull(n.dir, syscall.ENOSPC)
			}
			return write()
		},
	}
	go func() {
		defer close(p.done)
		if err := Run(ctx, config); err != nil {
			w.t.Errorf("member %s: %v", config.Address, err)
		}
	}()
}

// step fails once the daemon is killed, so that it has no further effect, as after kill -9.
func (n *node) step(name string) error {
	p := n.daemon.Load()
	if hook := n.world.onStep.Load(); hook != nil && p.ctx.Err() == nil {
		(*hook)(n, name)
	}
	if p.ctx.Err() != nil {
		return errKilled
	}
	return nil
}

func (n *node) kill()       { n.daemon.Load().kill() }
func (n *node) alive() bool { return n.daemon.Load().ctx.Err() == nil }

func (n *node) restart() {
	n.kill()
	n.start()
}

func (w *world) hook(f func(n *node, step string)) { w.onStep.Store(&f) }

// repair ends all faults, and leaves time for one round of repeated stops.
func (w *world) repair() {
	w.onStep.Store(nil)
	synctest.Wait() // a command can fail before the kill that broke it has finished
	w.network.Partition()
	for _, n := range w.nodes {
		if n.full.Store(false); !n.alive() {
			n.start()
		}
	}
	time.Sleep(stopPause + 5*time.Second)
}

func container(name string, memoryMiB int64) edgeapi.Container {
	return edgeapi.Container{Name: name, Image: "app", MemoryMiB: memoryMiB}
}

func (n *node) run(containers ...edgeapi.Container) ([]edgeapi.Status, error) {
	return n.Run(n.world.t.Context(), edgeapi.Run{Containers: containers}, nil)
}

func (n *node) mustRun(containers ...edgeapi.Container) []edgeapi.Status {
	n.world.t.Helper()
	statuses, err := n.run(containers...)
	if err != nil {
		n.world.t.Fatal(err)
	}
	return statuses
}

func (n *node) stop(name string) error {
	return n.Stop(n.world.t.Context(), edgeapi.StopRequest{Name: name})
}

// listed returns lines such as "web active 2", where 2 ends the host's address.
func (n *node) listed() (lines []string) {
	for _, s := range must(n.List(n.world.t.Context())) {
		lines = append(lines, fmt.Sprintf("%s %s %s", s.Name, s.State, strings.TrimPrefix(s.Member.String(), "192.0.2.")))
	}
	return lines
}

// live returns what the hosts run for a member, in the form of listed.
func (n *node) live() (lines []string) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	for _, other := range n.world.nodes {
		for _, g := range other.host.guests {
			if g.asker == n.id {
				lines = append(lines, fmt.Sprintf("%s active %d", g.Name, other.address.As4()[3]))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

// knows returns the last bytes of the addresses of the other members that it can reach.
func (n *node) knows() (ends []int) {
	for _, m := range must(n.Members(n.world.t.Context())) {
		if !m.Self && !m.Unreachable {
			ends = append(ends, int(m.Address.As4()[3]))
		}
	}
	return ends
}

// wantRunning checks both what a member lists and what runs for it.
func (n *node) wantRunning(want ...string) {
	n.world.t.Helper()
	equal(n.world.t, "listed", n.listed(), want)
	equal(n.world.t, "running", n.live(), want)
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

// wantError checks the class of an error, unless that is nil, and parts of its text.
func wantError(t *testing.T, err, class error, parts ...string) {
	t.Helper()
	if err == nil || class != nil && !errors.Is(err, class) {
		t.Fatalf("got the error %v, want class %v", err, class)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("the error lacks %q: %v", part, err)
		}
	}
}
