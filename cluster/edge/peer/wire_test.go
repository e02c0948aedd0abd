package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// canned answers every request with a body.
type canned func() io.Reader

func (c canned) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(c())}, nil
}

func (canned) Close() error { return nil }

func answering(body string) *Conn {
	return &Conn{http: canned(func() io.Reader { return strings.NewReader(body) })}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

// Taking any of these for an acceptance or a refusal could lose a container, or run it twice.
func TestNonsenseIsNoDecision(t *testing.T) {
	conns := map[string]*Conn{"endless": {http: canned(func() io.Reader { return endless{} })}}
	for _, body := range []string{
		``, `null`, `{}`, `<html>`, `{"result":null}`, `{"result":{}}`, `{"result":{"accepted":true}} x`,
		`{"result":{"accepted":true,"refusal":{}}}`, `{"result":{"accepted":true},"error":{}}`, `{"error":{"class":"no capacity"}}`,
	} {
		conns[body] = answering(body)
	}
	for name, conn := range conns {
		err := conn.Place(t.Context(), "", placement)
		if _, refused := errors.AsType[*edgeapi.Refusal](err); err == nil || refused || errors.Is(err, ErrBusy) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzAnswers checks that whatever a member answers is short and safe for a terminal.
func FuzzAnswers(f *testing.F) {
	for _, seed := range []string{
		`{"error":{"class":"\u001b","message":"\u001b[2J\u202e\n"}}`,
		`{"result":{"refusal":{"reason":"\u009b` + strings.Repeat("é", 4000) + `"},"gossip":{"entries":[{}]}}}`,
		`{"result":{"containers":[{"name":"a","state":"active","id":"\r","reason":"\u0007","image":"\u001b","volumes":["\u001b"]}]}}`,
		`{"result":{"containers":[{"name":"a","state":"\u001b"}]}}`,
		`{"result":{"containers":[{"name":"a","state":"active","ports":[{"protocol":"\u001b"}]}]}}`,
		`{"result":{"cpu_class":"\u001b"}}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, body string) {
		conn, ctx := answering(body), t.Context()
		statuses, statusErr := conn.Status(ctx, "", placementID, false)
		offer, offerErr := conn.Offer(ctx)
		_, swapErr := conn.Swap(ctx, new(Gossip), false)
		shown := []any{statusErr, offerErr, swapErr, offer.CPUClass, conn.Place(ctx, "", placement), conn.Stop(ctx, "", edgeapi.Stop{})}
		for _, s := range statuses {
			shown = append(shown, s.Name, s.ID, s.State, s.Reason, s.Image)
			for _, path := range s.Volumes {
				shown = append(shown, path)
			}
			for _, port := range s.Ports {
				shown = append(shown, port.Protocol)
			}
		}
		for _, value := range shown {
			if text := fmt.Sprint(value); text != terminal.Printable(text) || len(text) > 8*maxText {
				t.Errorf("%.100q has control characters, or is too long with %d bytes", text, len(text))
			}
		}
	})
}

// FuzzRequests checks that only valid requests reach the host, and that no stranger gets the CA.
func FuzzRequests(f *testing.F) {
	paths := []string{joinPath, swapPath, farewellPath, offerPath, placePath, statusPath, stopPath, logsPath}
	for i := range paths {
		f.Add(uint8(i), `{"placement":"../x","name":"web","secret":"AAAA"}`)
		f.Add(uint8(i), `{"placement":"`+placementID+`","name":"web"}`)
		f.Add(uint8(i), `{"placement":{"id":"x","containers":[{"name":"a","image":"a"}]},"gossip":{}}`)
		f.Add(uint8(i), `{"placement":{"id":"`+placementID+`","containers":[{"name":"a","image":"a","ports":[{"port":1,"last":9}]}]}}`)
	}
	identity := must(NewEdge())
	refuse := func(context.Context, netip.AddrPort) (net.Conn, error) { return nil, net.ErrClosed }
	f.Fuzz(func(t *testing.T, path uint8, body string) {
		server := newStubServer(Dialer{Identity: identity, Dial: refuse}, func(_ context.Context, _, placement string) error {
			if !cluster.ValidID(placement) {
				t.Errorf("the host was given the placement %q", placement)
			}
			return nil
		})
		request := httptest.NewRequest(http.MethodPost, paths[int(path)%len(paths)], strings.NewReader(body))
		request.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{identity.certificate.Leaf}}
		recorder := httptest.NewRecorder()
		server.admit(recorder, request)
		if strings.Contains(recorder.Body.String(), "BEGIN PRIVATE KEY-----\\nMI") {
			t.Error("the CA's key was sent without a token")
		}
	})
}
