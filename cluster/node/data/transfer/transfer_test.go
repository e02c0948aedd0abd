package transfer_test

//test:tier push

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer/transfertest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// nodes are a source and a target with a ticket.
type nodes struct {
	authority *certs.Authority
	sourceID  ssntp.ID
	from, to  transfer.Config
	ticket    task.Ticket
	address   netip.AddrPort // set by expect
}

func newNodes(t *testing.T) *nodes {
	n := &nodes{authority: transfertest.Authority(t), sourceID: ssntp.NewID()}
	n.from, n.to = transfertest.Config(t, n.authority, n.sourceID), transfertest.Config(t, n.authority, ssntp.NewID())
	n.ticket = task.Ticket{From: n.from.Node, To: n.to.Node, Secret: "secret"}
	return n
}

func (n *nodes) expect(t *testing.T) *transfer.Link {
	t.Helper()
	link, port, err := transfer.New(n.to).Expect("attempt", n.ticket)
	require.NoError(t, err)
	t.Cleanup(func() { link.Close() })
	n.address = transfertest.Address(port)
	return link
}

func (n nodes) connect(t *testing.T) (*transfer.Link, error) {
	link, err := transfer.New(n.from).Connect(t.Context(), "attempt", n.ticket, n.address)
	if err == nil {
		t.Cleanup(func() { link.Close() })
	}
	return link, err
}

func open(t testing.TB, source, target *transfer.Link, name string) (near, far net.Conn) {
	t.Helper()
	near, err := source.Stream(t.Context(), name)
	require.NoError(t, err)
	far, err = target.Stream(t.Context(), name)
	require.NoError(t, err)
	return near, far
}

func wantInterrupted(t *testing.T, what string, err error) {
	t.Helper()
	if cluster.CauseOf(err) != cluster.CauseInterrupted {
		t.Errorf("%s: %v, want an interruption", what, err)
	}
}

func TestStreamsCarryDataBothWays(t *testing.T) {
	source, target := transfertest.Pair(t)
	data := make([]byte, 1<<20+17)
	rand.NewChaCha8([32]byte{}).Read(data)
	var ends sync.WaitGroup
	for i, name := range []string{"a", "b"} {
		for _, link := range []*transfer.Link{target, source} {
			ends.Go(func() {
				conn, err := link.Stream(t.Context(), name)
				if err != nil {
					t.Error(err)
					return
				}
				ends.Go(func() {
					for piece := range slices.Chunk(data[i:], []int{5000, 300_000}[i]) {
						conn.Write(piece)
					}
					conn.(interface{ CloseWrite() error }).CloseWrite()
				})
				if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, data[i:]) {
					t.Errorf("stream %s: %d bytes, %v", name, len(got), err)
				}
			})
		}
	}
	if ends.Wait(); source.Sent() != int64(2*len(data)-1) {
		t.Errorf("it has sent %d bytes", source.Sent())
	}
	if _, err := source.Stream(t.Context(), "a"); !errors.Is(err, cluster.ErrExists) {
		t.Errorf("a name's second use: %v", err)
	}
}

func TestBlockedStreamDelaysNoOther(t *testing.T) {
	source, target := transfertest.Pair(t)
	bulk, _ := open(t, source, target, "bulk")
	near, far := open(t, source, target, "control")
	for err := error(nil); !errors.Is(err, os.ErrDeadlineExceeded); {
		require.NoError(t, errors.Join(err, bulk.SetWriteDeadline(time.Now().Add(100*time.Millisecond))))
		_, err = bulk.Write(make([]byte, 1<<20))
	}
	_, err := near.Write([]byte("x"))
	require.NoError(t, err)
	_, err = far.Read(make([]byte, 1))
	require.NoError(t, err)
}

func TestClosedLinkIsNotAnOrderlyEnd(t *testing.T) {
	source, target := transfertest.Pair(t)
	near, far := open(t, source, target, "control")
	_, err := far.Write([]byte("no room"))
	require.NoError(t, errors.Join(err, target.Close()))
	<-source.Done()
	got, err := io.ReadAll(near)
	if wantInterrupted(t, "read", err); string(got) != "no room" {
		t.Errorf("the last message is %q", got)
	}
	_, err = source.Stream(t.Context(), "late")
	wantInterrupted(t, "a new stream", err)
}

func TestTicketAdmitsOneLinkBetweenItsNodes(t *testing.T) {
	n := newNodes(t)
	issue := func(authority *certs.Authority, subject certs.Subject) func() (*tls.Certificate, error) {
		pair, err := authority.Issue(subject)
		require.NoError(t, err)
		return func() (*tls.Certificate, error) { return pair.TLS(), nil }
	}
	own := certs.Node(n.sourceID, ssntp.RoleAgent)
	revoked := issue(n.authority, own)
	n.to.Admit = func(c *x509.Certificate) error {
		if listed, _ := revoked(); bytes.Equal(c.Raw, listed.Certificate[0]) {
			return certs.ErrRevoked
		}
		return nil
	}
	target := n.expect(t)
	for name, spoil := range map[string]func(*nodes){
		"wrong secret":    func(n *nodes) { n.ticket.Secret = "secreT" },
		"third node":      func(n *nodes) { n.from.Certificate = issue(n.authority, certs.Node(ssntp.NewID(), ssntp.RoleAgent)) },
		"tenant":          func(n *nodes) { n.from.Certificate = issue(n.authority, certs.User(n.from.Node, "tenant")) },
		"CNCI":            func(n *nodes) { n.from.Certificate = issue(n.authority, certs.Node(n.sourceID, ssntp.RoleCNCIAgent)) },
		"another cluster": func(n *nodes) { n.from.Certificate = issue(transfertest.Authority(t), own) },
		"revoked source":  func(n *nodes) { n.from.Certificate = revoked },
		"another target":  func(n *nodes) { n.ticket.To = ssntp.NewID().String() },
		"revoked target":  func(n *nodes) { n.from.Admit = func(*x509.Certificate) error { return certs.ErrRevoked } },
		"foreign target":  func(n *nodes) { n.from.Roots = transfertest.Authority(t).Pool },
	} {
		spoiled := *n
		spoil(&spoiled)
		if _, err := spoiled.connect(t); !errors.Is(err, cluster.ErrPermission) {
			t.Errorf("%s: %v", name, err)
		}
	}
	source, err := n.connect(t) // refusals have not used up the ticket
	require.NoError(t, err)
	if _, err := n.connect(t); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("replay: %v", err)
	}
	open(t, source, target, "stream")
}

// watchedListener reports that it was closed.
type watchedListener struct {
	net.Listener
	closed *bool
}

func (l watchedListener) Close() error {
	*l.closed = true
	return l.Listener.Close()
}

func TestPortIsOpenOnlyForLinks(t *testing.T) {
	n, closed := newNodes(t), false
	listen := n.to.Listen
	n.to.Listen = func(ctx context.Context, network, address string) (net.Listener, error) {
		l, err := listen(ctx, network, address)
		closed = false
		return watchedListener{l, &closed}, err
	}
	port := transfer.New(n.to)
	for range 2 {
		other, _, err := port.Expect("other", n.ticket)
		require.NoError(t, err)
		link, number, err := port.Expect("attempt", n.ticket)
		require.NoError(t, err)
		n.address = transfertest.Address(number)
		link.Close()
		if _, err := n.connect(t); !errors.Is(err, cluster.ErrPermission) || closed {
			t.Errorf("a withdrawn ticket beside an open one: %v", err)
		}
		if other.Close(); !closed {
			t.Error("the port is open without a link")
		}
	}
}

func TestUnreachableTargetNamesTheRemedy(t *testing.T) {
	n := newNodes(t)
	n.address = transfertest.Address(8897)
	for reason, failure := range map[string]error{"connection refused": syscall.ECONNREFUSED, "no answer": context.DeadlineExceeded} {
		n.from.Dial = func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: failure}
		}
		_, err := n.connect(t)
		if want := fmt.Sprintf("127.0.0.1:8897 (%s); open TCP port 8897", reason); !errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestSilentConnectionsDisplaceOnlyThemselves(t *testing.T) {
	n := newNodes(t)
	n.expect(t)
	// The source has dialled, but not yet begun its handshake, when the others arrive.
	n.from.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		var silent []net.Conn
		for range 100 {
			other, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).DialContext(ctx, network, address)
			require.NoError(t, err)
			t.Cleanup(func() { other.Close() })
			silent = append(silent, other)
		}
		require.NoError(t, silent[30].SetDeadline(time.Now().Add(time.Minute)))
		if _, err := silent[30].Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("a connection beyond the bound: %v", err)
		}
		return conn, err
	}
	_, err := n.connect(t)
	require.NoError(t, err)
}

func BenchmarkStream(b *testing.B) {
	source, target := transfertest.Pair(b)
	near, far := open(b, source, target, "bulk")
	go func() {
		for buffer, err := make([]byte, 256<<10), error(nil); err == nil; {
			_, err = far.Read(buffer)
		}
	}()
	data := make([]byte, 256<<10)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		_, err := near.Write(data)
		require.NoError(b, err)
	}
}
