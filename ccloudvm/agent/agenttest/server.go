package agenttest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Server offers an [API] on loopback, through an HTTP proxy and as an HTTPS gateway. It connects
// to nothing but its own gateway.
type Server struct {
	*API
	ProxyURL string // for https_proxy; the proxy answers CONNECT for port 443 of [Hosts]
	BaseURL  string // https://localhost:PORT, for a vendor's base URL variable
	CA       []byte // in PEM format; valid for [Hosts], localhost, 127.0.0.1 and 10.0.2.2

	fallback       http.Handler
	proxy, gateway *httptest.Server
	refused        []string // guarded by API.mu
}

// NewServer starts a server that accepts only key. The proxy passes requests for other hosts,
// including CONNECT, to fallback. If fallback is nil, the proxy refuses and records them.
func NewServer(key string, fallback http.Handler) (*Server, error) {
	ca, certificate, err := newCertificates()
	if err != nil {
		return nil, err
	}
	s := &Server{API: &API{Key: key}, CA: ca, fallback: fallback}
	s.gateway = httptest.NewUnstartedServer(s.API)
	s.gateway.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	s.gateway.Config.ErrorLog = log.New(io.Discard, "", 0) // agents abandon handshakes when they exit
	s.gateway.StartTLS()
	s.proxy = httptest.NewServer(http.HandlerFunc(s.serveProxy))
	s.ProxyURL, s.BaseURL = s.proxy.URL, strings.Replace(s.gateway.URL, "127.0.0.1", "localhost", 1)
	return s, nil
}

// Close stops the server.
func (s *Server) Close() {
	s.proxy.Close()
	s.gateway.Close()
}

// Refused returns the destination of each request that the proxy has refused, oldest first.
func (s *Server) Refused() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.refused)
}

func (s *Server) serveProxy(w http.ResponseWriter, r *http.Request) {
	switch host, ok := strings.CutSuffix(r.Host, ":443"); {
	case ok && r.Method == http.MethodConnect && slices.Contains(Hosts, host):
		s.tunnel(w)
	case s.fallback != nil:
		s.fallback.ServeHTTP(w, r)
	default:
		s.mu.Lock()
		s.refused = append(s.refused, r.Host)
		s.mu.Unlock()
		http.Error(w, "the mock proxy does not serve "+r.Host, http.StatusForbidden)
	}
}

// tunnel connects the client to the gateway until either side closes.
func (s *Server) tunnel(w http.ResponseWriter) {
	gateway, err := net.Dial("tcp", s.gateway.Listener.Addr().String())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer gateway.Close()
	client, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	var upload sync.WaitGroup
	upload.Go(func() {
		io.Copy(gateway, buffered)
		gateway.Close()
	})
	io.Copy(client, gateway)
	client.Close()
	upload.Wait()
}

// newCertificates returns a new CA and a server certificate. They are separate because rustls,
// which Codex uses, rejects a CA's certificate from a server.
func newCertificates() (caPEM []byte, server tls.Certificate, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, server, err
	}
	from, to := time.Now().AddDate(0, -1, 0), time.Now().AddDate(0, 1, 0)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "agenttest CA " + rand.Text()}, NotBefore: from, NotAfter: to,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "agenttest"}, NotBefore: from, NotAfter: to,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		DNSNames: append([]string{"localhost"}, Hosts...), IPAddresses: []net.IP{{127, 0, 0, 1}, {10, 0, 2, 2}}}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	if err != nil {
		return nil, server, err
	}
	leafDER, err := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), key)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: caDER}), tls.Certificate{Certificate: [][]byte{leafDER}, PrivateKey: key}, err
}
