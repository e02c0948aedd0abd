package peer

//test:race push

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/edgetest"
)

const placementID = "0190a6f2-7c3e-7b1a-8000-000000000001"

var (
	serverAddress = netip.MustParseAddr("192.0.2.1")
	clientAddress = netip.MustParseAddr("192.0.2.2")
	otherAddress  = netip.MustParseAddr("192.0.2.3")
	placement     = edgeapi.Placement{ID: placementID, Containers: []edgeapi.Container{{Name: "web", Image: "nginx"}}}
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// stubHost tells each call to its function.
type stubHost func(ctx context.Context, asker, placement string) error

func (h stubHost) Offer(context.Context) (edgeapi.Offer, error) { return edgeapi.Offer{}, nil }

func (h stubHost) Place(ctx context.Context, asker string, p edgeapi.Placement) error {
	return h(ctx, asker, p.ID)
}

func (h stubHost) Status(ctx context.Context, asker, placement string, _ bool) ([]edgeapi.Status, error) {
	return nil, h(ctx, asker, placement)
}

func (h stubHost) Stop(ctx context.Context, asker string, s edgeapi.Stop) error {
	return h(ctx, asker, s.Placement)
}

func (h stubHost) Logs(ctx context.Context, asker, placement, _ string, _ edgeapi.LogOptions, _ io.Writer) error {
	return h(ctx, asker, placement)
}

func accepting(context.Context, string, string) error { return nil }

func newStubServer(dialer Dialer, host stubHost) *Server {
	return NewServer(dialer, Service{
		Host:     host,
		Place:    func(ctx context.Context, from Ref, p edgeapi.Placement) error { return host.Place(ctx, from.ID, p) },
		Swap:     func(_ context.Context, in *Gossip) (*Gossip, error) { return in, nil },
		Farewell: func(Ref) {},
		Contacts: func() []netip.Addr {
			return []netip.Addr{otherAddress, serverAddress, netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("224.0.0.1"), {}}
		},
	}, slog.New(slog.DiscardHandler))
}

func serve(t *testing.T, s *Server, listener net.Listener) {
	done := make(chan error)
	go func() { done <- s.Serve(t.Context(), listener) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// pair is a server and another member of its edge.
type pair struct {
	network *edgetest.Network
	server  *Server
	to      Ref
	client  Dialer
}

func withPair(t *testing.T, host stubHost, test func(*testing.T, pair)) {
	synctest.Test(t, func(t *testing.T) {
		identity, network := must(NewEdge()), edgetest.NewNetwork()
		p := pair{
			network: network,
			server:  newStubServer(Dialer{Identity: identity, Dial: network.Dialer(serverAddress)}, host),
			to:      Ref{identity.ID(), serverAddress},
			client:  Dialer{Identity: must(newMember(identity.authority)), Dial: network.Dialer(clientAddress)},
		}
		serve(t, p.server, network.Listen(serverAddress))
		test(t, p)
	})
}

func (p pair) open(t *testing.T) *Conn {
	conn := must(p.client.Open(t.Context(), p.to))
	t.Cleanup(conn.Close)
	return conn
}

func TestJoin(t *testing.T) {
	withPair(t, accepting, func(t *testing.T, p pair) {
		maker := p.client.Identity // another member than the one that is asked
		valid := maker.Token(time.Now().Add(time.Hour))
		extended := maker.Token(time.Now().Add(-time.Hour))
		extended.Secret = valid.Secret[:11] + extended.Secret[11:]
		foreign := must(NewEdge()).Token(time.Now().Add(time.Hour))
		for name, c := range map[string]struct {
			contact netip.Addr
			token   cluster.JoinToken
			class   error
			text    string
		}{
			"expired":        {serverAddress, maker.Token(time.Now().Add(-time.Second)), cluster.ErrPermission, "expired"},
			"changed expiry": {serverAddress, extended, cluster.ErrPermission, "not valid"},
			"foreign secret": {serverAddress, cluster.JoinToken{Authority: valid.Authority, Secret: foreign.Secret}, cluster.ErrPermission, "not valid"},
			"another edge":   {serverAddress, foreign, cluster.ErrPermission, "was not sent the token"},
			"closed":         {otherAddress, valid, cluster.ErrUnavailable, "192.0.2.3 (connection refused)"},
		} {
			if _, _, err := p.client.Join(t.Context(), c.contact, c.token); !errors.Is(err, c.class) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("%s: %v", name, err)
			}
		}

		identity, contacts, err := p.client.Join(t.Context(), serverAddress, must(ParseToken(valid.String())))
		if err != nil || len(contacts) != 2 || contacts[0] != serverAddress || contacts[1] != otherAddress {
			t.Fatalf("contacts %v, error %v", contacts, err)
		}
		time.Sleep(20 * 365 * 24 * time.Hour) // certificates do not expire
		p.client.Identity = identity
		if err := p.open(t).Place(t.Context(), "", placement); err != nil {
			t.Error(err)
		}
	})
}

// The CA's certificate is public, so showing it must not be enough to get a token's secret.
func TestJoinNeedsACertificateOfTheCA(t *testing.T) {
	withPair(t, accepting, func(t *testing.T, p pair) {
		other := must(NewEdge())
		other.certificate.Certificate[1] = p.client.Identity.authority.Certificate.Raw
		serve(t, newStubServer(Dialer{Identity: other}, accepting), p.network.Listen(otherAddress))
		_, _, err := p.client.Join(t.Context(), otherAddress, p.client.Identity.Token(time.Now().Add(time.Hour)))
		if err == nil || !strings.Contains(err.Error(), "was not sent the token") {
			t.Error(err)
		}
	})
}

func TestOnlyMembersAreServed(t *testing.T) {
	var asker atomic.Value
	withPair(t, func(_ context.Context, id, _ string) error { asker.Store(id); return nil }, func(t *testing.T, p pair) {
		for name, identity := range map[string]*Identity{"no certificate": nil, "another edge": must(NewEdge())} {
			conn := must(Dialer{Identity: identity, Dial: p.client.Dial}.open(t.Context(), serverAddress, anyChain))
			if err := conn.Place(t.Context(), "", placement); err == nil || asker.Load() != nil {
				t.Errorf("%s: error %v, asker %v", name, err, asker.Load())
			}
			conn.Close()
		}
		if _, err := (Dialer{Identity: must(NewEdge()), Dial: p.client.Dial}).Open(t.Context(), Ref{Address: serverAddress}); err == nil {
			t.Error("a member trusted a server of another edge")
		}
		if err := p.open(t).Place(t.Context(), p.to.ID, placement); err != nil || asker.Load() != p.client.Identity.ID() {
			t.Errorf("error %v; the asker is %v, not the certificate's holder", err, asker.Load())
		}
	})
}

func anyChain([]*x509.Certificate) error { return nil }

// Over real TCP: net/http would send a request again if a reused connection broke under it.
func TestRequestIsNeverSentTwice(t *testing.T) {
	identity := must(NewEdge())
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var dials, requests atomic.Int32
	dialer := Dialer{Identity: identity, Dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
		dials.Add(1)
		return net.Dial("tcp", listener.Addr().String())
	}}
	serve(t, newStubServer(dialer, func(context.Context, string, string) error {
		if requests.Add(1) == 2 {
			panic(http.ErrAbortHandler) // closes the connection without an answer
		}
		return nil
	}), listener)
	conn := must(dialer.Open(t.Context(), Ref{identity.ID(), netip.MustParseAddr("127.0.0.1")}))
	defer conn.Close()
	for i, wantAnswer := range []bool{true, false, false} {
		if err := conn.Place(t.Context(), "", placement); (err == nil) != wantAnswer || errors.Is(err, ErrBusy) {
			t.Errorf("request %d: %v", i+1, err)
		}
	}
	if dials.Load() != 1 || requests.Load() != 2 {
		t.Errorf("%d dials and %d requests, want 1 and 2", dials.Load(), requests.Load())
	}
}

func TestSenderIsKnownByItsConnection(t *testing.T) {
	withPair(t, accepting, func(t *testing.T, p pair) {
		var seen Gossip
		p.server.service.Swap = func(_ context.Context, in *Gossip) (*Gossip, error) { seen = *in; return in, nil }
		var claim Gossip
		claim.From.ID, claim.From.Addr = strings.Repeat("0", 32), otherAddress
		reply := must(p.open(t).Swap(t.Context(), &claim, false)).Gossip
		if from := seen.From; from.ID != p.client.Identity.ID() || from.Addr != clientAddress || !from.Undialable {
			t.Errorf("the server saw %+v", from)
		}
		if from := reply.From; from.ID != p.to.ID || from.Addr != serverAddress {
			t.Errorf("the client saw %+v", from)
		}
	})
}
