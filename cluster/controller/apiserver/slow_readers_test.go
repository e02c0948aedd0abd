package apiserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/auth/audit"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/cluster/stream/streamtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// talkative is the link to a node with an instance, web, that prints without end.
type talkative struct {
	*usecase.Controller
	db    *store.DB
	ended chan time.Duration // how long a log was read before its reader was given up
}

const talkativeNode = "11111111-1111-4111-8111-111111111111"

func newTalkative(t *testing.T) *talkative {
	t.Helper()
	db := looptest.Open(t)
	looptest.Write(t, db, func(tx store.Tx) error {
		return state.Instances.Create(tx, cluster.Instance{
			ID: "22222222-2222-4222-8222-222222222222", Name: "web", Tenant: "red", Kind: cluster.KindContainer, Node: talkativeNode, State: cluster.Active, Desired: cluster.WantActive,
		})
	})
	service, err := usecase.New(usecase.Config{Store: db, Address: "controller:8889"})
	require.NoError(t, err)
	link := &talkative{service, db, make(chan time.Duration, 1)}
	service.Attach(link)
	return link
}

// Send has the node join the log that it is asked for.
func (l *talkative) Send(ctx context.Context, f ssntp.Frame) error {
	wanted, err := payload.Decode[payload.OpenStream](f.Payload)
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	reader, node := streamtest.Pipe()
	go l.JoinStream(ctx, talkativeNode, wanted.Stream, wanted.Secret, func() (stream.Conn, error) { return reader, nil })
	go func() {
		began := time.Now()
		for node.Write(ctx, stream.Message{Channel: stream.Output, Data: make([]byte, stream.MaxData)}) == nil {
		}
		l.ended <- time.Since(began)
	}()
	return nil
}

// givenUp waits for the end of a log that nobody reads.
func (l *talkative) givenUp(t *testing.T) time.Duration {
	t.Helper()
	select {
	case took := <-l.ended:
		return took
	case <-time.After(10 * stream.Patience):
		t.Fatal("it is waited for still")
		return 0
	}
}

// memory is a network of one listener, in memory.
type memory struct {
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
	dialled  atomic.Int32
	deaf     chan struct{} // while it is there, clients read nothing
	hears    atomic.Bool
}

func newMemory() *memory {
	m := &memory{accepted: make(chan net.Conn), closed: make(chan struct{}), deaf: make(chan struct{})}
	m.hears.Store(true)
	return m
}

func (m *memory) Accept() (net.Conn, error) {
	select {
	case conn := <-m.accepted:
		return conn, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *memory) Close() error {
	m.once.Do(func() { close(m.closed) })
	return nil
}

func (m *memory) Addr() net.Addr { return &net.TCPAddr{} }

func (m *memory) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	one, other := net.Pipe()
	select {
	case m.accepted <- other:
		m.dialled.Add(1)
		return hearing{one, m}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// hearing is a client's end of a connection.
type hearing struct {
	net.Conn
	memory *memory
}

func (h hearing) Read(p []byte) (int, error) {
	n, err := h.Conn.Read(p)
	if !h.memory.hears.Load() {
		<-h.memory.deaf
	}
	return n, err
}

// serveTalkative runs a server in the bubble, and returns an operator's client.
func serveTalkative(t *testing.T, node *talkative, network *memory, http2 bool) *http.Client {
	t.Helper()
	_, client := serve(t, node, network, http2)
	return client("admin")
}

// serve runs a server in the bubble. It returns a function that makes a new client for a tenant, or
// without a certificate for "".
func serve(t *testing.T, node *talkative, network *memory, http2 bool) (*Server, func(tenant string) *http.Client) {
	t.Helper()
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	web, err := authority.Issue(certs.Web("controller"))
	require.NoError(t, err)
	server := New(Config{
		Controller:  node.Controller,
		Audit:       audit.New(node.db, nil),
		Users:       user.New(user.Config{Store: node.db}),
		Backups:     &backup.Manager{Store: node.db},
		ClientCAs:   authority.Pool(),
		Certificate: func() (tls.Certificate, error) { return *web.TLS(), nil },
	})
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- server.Run(ctx, network) }()
	t.Cleanup(func() {
		stop()
		require.NoError(t, <-stopped)
	})
	return server, func(tenant string) *http.Client {
		config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: authority.Pool()}
		if tenant != "" {
			pair, err := authority.Issue(certs.User("someone", tenant))
			require.NoError(t, err)
			config.Certificates = []tls.Certificate{*pair.TLS()}
		}
		transport := &http.Transport{DialContext: network.dial, ForceAttemptHTTP2: http2, TLSClientConfig: config}
		t.Cleanup(transport.CloseIdleConnections)
		return &http.Client{Transport: transport}
	}
}

// ask begins a request that ends with the returned function.
func ask(t *testing.T, c *http.Client, path string) (answer *http.Response, leave func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://controller"+path, nil)
	require.NoError(t, err)
	answer, err = c.Do(request)
	require.NoError(t, err)
	return answer, func() {
		cancel()
		_ = answer.Body.Close()
	}
}

const logPath = "/v1/instances/web/logs?follow=true"

// TestAnswerEndsWhenNobodyReads: who does not read a log on holds nothing for ever, and who shares
// his connection notices nothing.
func TestAnswerEndsWhenNobodyReads(t *testing.T) {
	for name, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node, network := newTalkative(t), newMemory()
				c := serveTalkative(t, node, network, http2)
				answer, leave := ask(t, c, logPath)
				defer leave()
				if answer.StatusCode != http.StatusOK || answer.ProtoMajor == 2 != http2 {
					t.Fatalf("status %s by %s", answer.Status, answer.Proto)
				}
				if took := node.givenUp(t); took < stream.Patience || took > stream.Patience+time.Minute {
					t.Errorf("the reader was given up after %v, want %v", took, stream.Patience)
				}
				other, leaveOther := ask(t, c, "/v1/watch")
				defer leaveOther()
				if scanner := bufio.NewScanner(other.Body); !scanner.Scan() || !strings.Contains(scanner.Text(), "change") {
					t.Errorf("another request is answered %q, %v", scanner.Text(), scanner.Err())
				}
				if http2 && network.dialled.Load() != 1 {
					t.Errorf("%d connections, want the other request on the first", network.dialled.Load())
				}
			})
		})
	}
}

// TestConnectionThatNobodyReads: one on which not even the answers' frames are taken goes as a
// whole.
func TestConnectionThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, network := newTalkative(t), newMemory()
		c := serveTalkative(t, node, network, true)
		_, leave := ask(t, c, logPath)
		defer leave()
		network.hears.Store(false)
		defer close(network.deaf)
		if took := node.givenUp(t); took < stream.Patience || took > 2*stream.Patience+time.Minute {
			t.Errorf("the connection was given up after %v", took)
		}
	})
}

// TestSilentWatchGoesOn: a cluster in which nothing happens does not cost its watchers their
// connections.
func TestSilentWatchGoesOn(t *testing.T) {
	for name, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := serveTalkative(t, newTalkative(t), newMemory(), http2)
				answer, leave := ask(t, c, "/v1/watch")
				defer leave()
				lives := 0
				scanner := bufio.NewScanner(answer.Body)
				for lives < 12 && scanner.Scan() {
					if scanner.Text() == "event: alive" {
						lives++
					}
				}
				if lives < 12 {
					t.Errorf("the watch ended after %d signs of life: %v", lives, scanner.Err())
				}
			})
		})
	}
}
