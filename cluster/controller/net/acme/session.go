package acme

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
)

const (
	requestDeadline = 30 * time.Second
	maxResponse     = 1 << 20
)

// session is one worker's client of the CA, for one goroutine. It is its own http.RoundTripper,
// because acmez neither bounds responses nor returns the Retry-After of an error.
type session struct {
	*protocol.Client
	host       string // of the directory
	own, other *http.Transport
	demand     time.Duration // a Retry-After, which ends the session
}

func (m *manager) connect(settings cluster.Ingress) *session {
	proxyFor := m.Proxy.ProxyFunc()
	via := func(r *http.Request) (*url.URL, error) { return proxyFor(r.URL) }
	s := &session{own: &http.Transport{Proxy: via}, other: &http.Transport{Proxy: via}}
	if u, err := url.Parse(directory(settings)); err == nil && settings.ACMECA != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(settings.ACMECA))
		s.host, s.own.TLSClientConfig = u.Hostname(), &tls.Config{RootCAs: roots}
		if proxy, _ := proxyFor(u); proxy != nil {
			s.own.DialTLSContext = new(tls.Dialer).DialContext // the system's roots verify an https:// proxy
		}
	}
	client := &http.Client{Transport: s, Timeout: m.scaled(requestDeadline)}
	s.Client = &protocol.Client{Directory: directory(settings), HTTPClient: client, UserAgent: "ciao"}
	return s
}

func (s *session) close() {
	s.own.CloseIdleConnections()
	s.other.CloseIdleConnections()
}

// RoundTrip implements http.RoundTripper.
func (s *session) RoundTrip(request *http.Request) (*http.Response, error) {
	if s.demand > 0 {
		return nil, errors.New("the CA has asked for a pause")
	}
	transport := s.other
	if strings.EqualFold(request.URL.Hostname(), s.host) {
		transport = s.own
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusTooManyRequests || response.StatusCode == http.StatusServiceUnavailable {
		s.demand = retryAfter(response.Header.Get("Retry-After"))
	}
	response.Body = http.MaxBytesReader(nil, response.Body, maxResponse)
	return response, nil
}

// retryAfter reads seconds or a date (RFC 9110, section 10.2.3). Anything else is zero.
func retryAfter(header string) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(header); err == nil {
		return max(0, time.Until(date))
	}
	return 0
}
