package reach_test

//test:race push

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
	"github.com/ciaocloud/ciao/cluster/edge/reach"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/cnci"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// edge has members with real CNCI agents, in fake time and without a kernel.
type edge struct {
	t *testing.T

	mu      sync.Mutex
	members map[netip.Addr]*member // those that answer
	known   []peer.Ref
	full    bool
	hosts   []peer.Ref // of every asker
	guests  bool       // every member hosts containers of every asker
	calls   int
}

type member struct {
	peer.Ref
	edge      *edge
	directory string
	reach     *reach.Reach
	socket    chan net.Conn
	stop      func()
	cnci      *agent
	cncis     byte
}

func inEdge(t *testing.T, test func(*testing.T, *edge)) {
	synctest.Test(t, func(t *testing.T) { test(t, &edge{t: t, members: map[netip.Addr]*member{}, guests: true}) })
}

// set changes the edge, and lets a few seconds pass.
func (e *edge) set(change func()) {
	e.mu.Lock()
	change()
	e.mu.Unlock()
	time.Sleep(3 * time.Second)
}

func (e *edge) background(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	stop = func() { cancel(); running.Wait() }
	e.t.Cleanup(stop)
	return stop
}

func address(n byte) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, n}) }

// add starts a member whose container publishes ports.
func (e *edge) add(n byte, ports ...uint16) *member {
	m := &member{Ref: peer.Ref{ID: fmt.Sprint("m", n), Address: address(n)}, edge: e, directory: e.t.TempDir(), socket: make(chan net.Conn)}
	m.start()
	m.cnci = m.addCNCI("edge")
	m.cnci.publish(ports...)
	return m
}

func (m *member) start() {
	e := m.edge
	e.mu.Lock()
	defer e.mu.Unlock()
	r := reach.New(reach.Config{
		Directory: m.directory,
		Self:      m.Ref,
		Call:      m.call,
		Local:     m,
		Known: func() ([]peer.Ref, bool) {
			e.mu.Lock()
			defer e.mu.Unlock()
			return slices.DeleteFunc(slices.Clone(e.known), func(r peer.Ref) bool { return r == m.Ref }), e.full
		},
		Hosts: func() (all, publishing []peer.Ref) {
			e.mu.Lock()
			defer e.mu.Unlock()
			if m.ID != "m1" { // the only asker
				return nil, nil
			}
			return e.hosts, e.hosts
		},
	})
	m.reach, e.members[m.Address] = r, m
	stop := e.background(func(ctx context.Context) { _ = r.Run(ctx, listener{m.socket, ctx}) })
	m.stop = func() {
		stop()
		e.set(func() { delete(e.members, m.Address) })
	}
}

func (m *member) call(ctx context.Context, to peer.Ref, request peer.ReachRequest) (peer.ReachAnswer, error) {
	m.edge.mu.Lock()
	m.edge.calls++
	other := m.edge.members[to.Address]
	var r *reach.Reach
	if other != nil {
		r = other.reach
	}
	m.edge.mu.Unlock()
	switch {
	case other == nil:
		return peer.ReachAnswer{}, errors.New("no member")
	case other.ID != to.ID:
		return peer.ReachAnswer{}, peer.ErrOtherMember
	}
	return r.Serve(ctx, m.Ref, request)
}

func (m *member) Tenant(context.Context) (string, error) { return "edge", nil }

func (m *member) Hosts(string) bool {
	m.edge.mu.Lock()
	defer m.edge.mu.Unlock()
	return m.edge.guests
}

type listener struct {
	conns chan net.Conn
	ctx   context.Context
}

func (l listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (listener) Close() error   { return nil }
func (listener) Addr() net.Addr { return nil }

// agent is a CNCI's agent, and its network.
type agent struct {
	*cnci.Agent
	member            *member
	tenant, directory string
	wayOut            netip.Addr
	revision          uint64
	stop              func()

	mu     sync.Mutex
	opened []string // each state of the exceptions that differs from the one before
}

// takenPort belongs to a program of each machine.
const takenPort = 5432

func (m *member) addCNCI(tenant string) *agent {
	a := &agent{member: m, tenant: tenant, directory: m.edge.t.TempDir(), opened: []string{""}}
	m.cncis++
	a.wayOut = netip.AddrFrom4([4]byte{169, 254, 112, 100 + m.cncis})
	a.start()
	return a
}

func (a *agent) start() {
	dial := func(context.Context) (net.Conn, error) {
		near, far := net.Pipe()
		select {
		case a.member.socket <- far:
			return near, nil
		default:
			return nil, errors.New("refused")
		}
	}
	a.Agent = cnci.New(cnci.Config{Directory: a.directory, Network: a, Link: a, DialMember: dial})
	a.stop = a.member.edge.background(func(ctx context.Context) { _ = a.Run(ctx) })
}

func (a *agent) publish(ports ...uint16) {
	var host payload.Endpoint
	for _, port := range ports {
		host.Ports = append(host.Ports, payload.EndpointPort{Published: port, Port: 80})
	}
	a.revision++
	body, err := payload.Encode(payload.Configure{CNCI: &payload.CNCI{Revision: a.revision, Tenant: a.tenant, Endpoints: []payload.Endpoint{host}}})
	require.NoError(a.member.edge.t, err)
	a.Receive(ssntp.Frame{Operand: ssntp.Configure, Payload: body})
	time.Sleep(time.Second)
}

func (a *agent) Apply(_ context.Context, wanted network.CNCI) (facts network.CNCIFacts, _ error) {
	time.Sleep(10 * time.Millisecond)
	var open []string
	if wanted.Exceptions != nil {
		for _, d := range wanted.Exceptions.Destinations {
			open = append(open, fmt.Sprintf("%d:%d", d.Address.As4()[3], d.Port.Number))
		}
		for _, d := range wanted.Exceptions.Siblings {
			if d.Address != a.wayOut {
				open = append(open, fmt.Sprintf("%d:%d", d.Address.As4()[3], d.Port.Number))
			}
		}
	}
	facts.WayOut = a.wayOut
	if taken := (network.MachinePort{Number: takenPort}); wanted.MachinePorts()[taken] {
		facts.Unpublished = []network.Unpublished{{Port: taken}}
	}
	slices.Sort(open)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.opened = slices.Compact(append(a.opened, strings.Join(open, " ")))
	return facts, nil
}

func (*agent) Remove(context.Context) error            { return nil }
func (*agent) Send(context.Context, ssntp.Frame) error { return nil }

// opens checks the states since the last check, each a list of MEMBER:PORT. The member's own
// CNCIs are numbered from 101.
func (a *agent) opens(want ...string) {
	a.member.edge.t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Equal(a.opened, want) {
		a.member.edge.t.Errorf("the CNCI of %s on %s has opened %q, want %q", a.tenant, a.member.ID, a.opened, want)
	}
	a.opened = a.opened[len(a.opened)-1:]
}

func TestSmallEdge(t *testing.T) {
	inEdge(t, func(t *testing.T, e *edge) {
		a, b := e.add(1), e.add(2, 80, 22, 8889, takenPort)
		blue := a.addCNCI("blue")
		blue.publish(81)
		hearsay := []peer.Ref{{ID: "printer", Address: address(9)}, {ID: "liar", Address: b.Address}}
		e.set(func() { e.known = append(hearsay, a.Ref, b.Ref) })
		a.cnci.opens("", "2:80")

		b.cnci.publish(90)
		a.cnci.opens("2:80", "2:90")
		blue.opens("")
		b.cnci.opens("")

		// Neither a changing view nor restarts of any part close a port.
		e.set(func() { e.known = nil })
		b.stop()
		a.stop()
		a.cnci.stop()
		a.cnci.start()
		time.Sleep(time.Second)
		a.start()
		time.Sleep(10 * time.Minute)
		b.start()
		time.Sleep(time.Second)
		b.cnci.publish(91)
		time.Sleep(time.Hour)
		a.cnci.opens("2:90", "2:91")

		b.stop()
		time.Sleep(30 * time.Minute)
		a.cnci.opens("2:91", "")
		b.start()
		e.set(func() { e.known = []peer.Ref{b.Ref} })
		a.cnci.opens("", "2:91")

		// a long partition, which the member's gossip sees heal
		e.set(func() { delete(e.members, b.Address) })
		time.Sleep(40 * time.Minute)
		e.set(func() { e.members[b.Address] = b; a.reach.Heard(b.Ref) })
		a.cnci.opens("2:91", "", "2:91")

		b.stop()
		e.set(func() { e.known = nil })
		time.Sleep(30 * time.Minute)
		before := 0
		e.set(func() { before = e.calls })
		time.Sleep(time.Hour)
		if e.set(func() { before -= e.calls }); before != 0 {
			t.Errorf("%d calls to members that are gone", -before)
		}
	})
}

func TestNetworksOfOneHost(t *testing.T) {
	inEdge(t, func(t *testing.T, e *edge) {
		host, other := e.add(1, 80), e.add(2)
		second, blue := host.addCNCI("edge"), host.addCNCI("blue")
		second.publish(81)
		blue.publish(82)
		e.set(func() { e.known = []peer.Ref{host.Ref, other.Ref} })
		host.cnci.opens("", "102:81")
		second.opens("", "101:80")
		blue.opens("")
		other.cnci.opens("", "1:80 1:81")

		// After a restart of the member, one agent reports before the other.
		host.stop()
		second.stop()
		host.start()
		time.Sleep(10 * time.Second)
		second.start()
		time.Sleep(10 * time.Minute)
		host.cnci.opens("102:81")
		other.cnci.opens("1:80 1:81")

		second.stop()
		time.Sleep(2 * time.Minute)
		host.cnci.opens("102:81", "")
		other.cnci.opens("1:80 1:81", "1:80")
	})
}

func TestPortsCloseWhenAMemberLeavesOrIsReplaced(t *testing.T) {
	inEdge(t, func(t *testing.T, e *edge) {
		a, b, c := e.add(1), e.add(2, 80), e.add(3)
		e.set(func() { e.known = []peer.Ref{b.Ref, c.Ref} })
		c.cnci.publish(80)
		a.reach.Left(c.ID)
		c.stop()
		a.cnci.opens("", "2:80", "2:80 3:80", "2:80")
		b.stop()
		e.set(func() { e.members[b.Address] = c })
		time.Sleep(5 * time.Minute)
		a.cnci.opens("2:80", "")
	})
}

func TestPortsOfAnOldAddressClose(t *testing.T) {
	inEdge(t, func(t *testing.T, e *edge) {
		a, b := e.add(1), e.add(2, 80)
		e.set(func() { e.known = []peer.Ref{b.Ref} })
		b.stop()
		b.Address = address(9)
		b.start()
		e.set(func() { e.known = []peer.Ref{b.Ref} })
		a.reach.Heard(b.Ref)
		time.Sleep(time.Second)
		a.cnci.opens("", "2:80", "2:80 9:80", "9:80")
	})
}

func TestLargeEdge(t *testing.T) {
	inEdge(t, func(t *testing.T, e *edge) {
		asker, b, c, stranger := e.add(1), e.add(2, 80), e.add(3, 90), e.add(4, 70)
		e.set(func() { e.known, e.full = []peer.Ref{stranger.Ref}, true })

		e.mu.Lock()
		e.hosts = []peer.Ref{asker.Ref, b.Ref}
		e.mu.Unlock()
		require.NoError(t, asker.reach.Connect(t.Context(), e.hosts))
		asker.cnci.opens("", "2:80")

		e.set(func() { e.hosts = []peer.Ref{b.Ref, c.Ref} }) // a later run
		b.cnci.opens("", "3:90")
		c.cnci.opens("", "2:80")
		c.cnci.publish(91)
		b.cnci.opens("3:90", "3:91")

		e.set(func() { e.guests = false })
		b.cnci.opens("3:91", "")
	})
}

func TestIntroductionsAreBounded(t *testing.T) {
	inEdge(t, func(t *testing.T, e *edge) {
		m := e.add(1)
		introduce := func(asker byte, count int) error {
			var request peer.ReachRequest
			for n := range count {
				request.Hosts = append(request.Hosts, peer.Ref{ID: "x", Address: netip.AddrFrom4([4]byte{198, asker, byte(n >> 8), byte(n)})})
			}
			_, err := m.reach.Serve(t.Context(), peer.Ref{ID: fmt.Sprint(asker)}, request)
			return err
		}
		if err := introduce(0, peer.MaxReachHosts+1); !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("too many hosts: %v", err)
		}
		for asker := range byte(4) {
			require.NoError(t, introduce(asker, peer.MaxReachHosts))
		}
		for _, want := range []error{cluster.ErrOverQuota, cluster.ErrOverQuota, peer.ErrBusy} {
			if err := introduce(4, peer.MaxReachHosts); !errors.Is(err, want) {
				t.Errorf("one asker too many: %v, want %v", err, want)
			}
		}
		e.set(func() { e.guests = false })
		if err := introduce(5, 1); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("an asker without containers: %v", err)
		}
	})
}
