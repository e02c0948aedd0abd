package transfer_test

import (
	"context"
	"crypto/x509"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// pipes is a network in memory, for tests with fake time.
type pipes struct {
	accepted chan net.Conn
	closed   chan struct{}
	stalled  atomic.Bool // writes are lost
}

type pipe struct {
	net.Conn
	network *pipes
}

func (p pipe) Write(b []byte) (int, error) {
	if p.network.stalled.Load() {
		return len(b), nil
	}
	return p.Conn.Write(b)
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{Port: 1} }
func (p *pipes) Close() error   { close(p.closed); return nil }

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.accepted:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	p.accepted <- pipe{far, p}
	return pipe{near, p}, nil
}

func pipedNodes(t *testing.T) (*nodes, *pipes) {
	n, network := newNodes(t), &pipes{accepted: make(chan net.Conn), closed: make(chan struct{})}
	n.to.Listen = func(context.Context, string, string) (net.Listener, error) { return network, nil }
	n.from.Dial, n.from.TimeScale, n.to.TimeScale = network.dial, 0, 0
	return n, network
}

func (n *nodes) link(t *testing.T) (source, target *transfer.Link) {
	target = n.expect(t)
	source, err := n.connect(t)
	require.NoError(t, err)
	return source, target
}

func TestTicketsAndStrangersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, network := pipedNodes(t)
		target, began := n.expect(t), time.Now()
		silent, _ := network.dial(t.Context(), "", "")
		if _, err := silent.Read(make([]byte, 1)); err != io.EOF || time.Since(began) != 10*time.Second {
			t.Errorf("a silent connection after %s: %v", time.Since(began), err)
		}
		_, err := target.Stream(t.Context(), "stream")
		if wantInterrupted(t, "an unused ticket", err); time.Since(began) != task.MoveIdle {
			t.Errorf("the ticket expired after %s", time.Since(began))
		}
		<-network.closed
	})
}

func TestIdleLinkLastsUntilItStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, network := pipedNodes(t)
		source, target := n.link(t)
		near, far := open(t, source, target, "stream")
		time.Sleep(2 * task.MoveIdle)
		require.NoError(t, source.Err())
		network.stalled.Store(true)
		stalled := time.Now()
		for _, conn := range []net.Conn{near, far} {
			_, err := conn.Read(make([]byte, 1))
			wantInterrupted(t, "read", err)
		}
		<-source.Done()
		if <-target.Done(); time.Since(stalled) > 15*time.Second {
			t.Errorf("it ended after %s", time.Since(stalled))
		}
	})
}

func TestRevocationEndsALink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := pipedNodes(t)
		var revoked atomic.Bool
		n.to.Admit = func(*x509.Certificate) error {
			if revoked.Load() {
				return certs.ErrRevoked
			}
			return nil
		}
		source, _ := n.link(t)
		revoked.Store(true)
		time.Sleep(3 * time.Second)
		wantInterrupted(t, "the source", source.Err())
	})
}

func TestLimitIsSharedAndCanBeLifted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := pipedNodes(t)
		source, target := n.link(t)
		const rate = 100_000
		source.Limit(rate)
		var writers sync.WaitGroup
		for _, name := range []string{"a", "b"} {
			near, far := open(t, source, target, name)
			go io.Copy(io.Discard, far)
			writers.Go(func() { near.Write(make([]byte, 10*rate)) })
		}
		idle, far := open(t, source, target, "idle")
		go io.Copy(io.Discard, far)
		time.Sleep(5*time.Second + time.Millisecond)
		if sent := source.Sent(); sent < 5*rate || sent > 5*rate+rate/5 {
			t.Errorf("%d bytes in 5 s", sent)
		}
		before := time.Now()
		idle.Write([]byte("message"))
		source.Limit(0)
		if writers.Wait(); time.Since(before) != 0 || source.Sent() != 20*rate+7 {
			t.Errorf("without the limit, it took %s to reach %d bytes", time.Since(before), source.Sent())
		}
	})
}
