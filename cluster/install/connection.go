package install

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// connectLimit is how long one of several controllers may take to accept a connection.
const connectLimit = 3 * time.Second

// connection calls the API with the certificate of one of a member's daemons.
type connection struct {
	settings  config.Cluster
	transport *http.Transport
	ownOnly   bool   // call only this machine's controller
	last      string // the address that answered last
}

func connect(settings config.Cluster) (*connection, error) {
	return connectAs(settings, config.LauncherCertificate)
}

func connectAs(settings config.Cluster, certificate string) (*connection, error) {
	roots, err := certs.LoadPool(settings.PKI.CAFile())
	if err != nil {
		return nil, err
	}
	own, err := certs.Load(settings.PKI.CertificateFile(certificate), settings.PKI.KeyFile(certificate))
	if err != nil {
		return nil, err
	}
	c := &connection{settings: settings}
	c.transport = &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, Certificates: []tls.Certificate{*own.TLS()}}}
	if len(otherAPIs(settings)) > 0 {
		limit := c.scaled(connectLimit)
		c.transport.DialContext, c.transport.TLSHandshakeTimeout = (&net.Dialer{Timeout: limit}).DialContext, limit
	}
	return c, nil
}

func (c *connection) close() { c.transport.CloseIdleConnections() }

func (c *connection) scaled(d time.Duration) time.Duration {
	return time.Duration(c.settings.TimeScale * float64(d))
}

// call sends a request, which must be idempotent, to one controller after the other until one
// serves it. Otherwise it prefers the error of a controller that has said why it cannot.
func (c *connection) call(ctx context.Context, method, path string, body []byte, result any) (empty bool, problem error) {
	addresses := []string{apiAddress(c.settings)}
	if !c.ownOnly {
		addresses = append(addresses, otherAPIs(c.settings)...)
	}
	if at := slices.Index(addresses, c.last); at > 0 {
		addresses = slices.Concat(addresses[at:], addresses[:at])
	}
	for _, address := range addresses {
		empty, err := call(ctx, c.transport, method, address, path, body, result)
		if !unserved(err) {
			c.last = address
			return empty, err
		}
		if problem == nil || causeOf(problem) == "" && causeOf(err) != "" {
			problem = err
		}
	}
	return false, problem
}

// unserved reports whether a failed request should be retried at another controller.
func unserved(err error) bool {
	return errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout)
}

// cannotServe is the answer of a controller that runs, but refuses all requests.
type cannotServe struct {
	error
	cause cluster.Cause
}

func (e cannotServe) Unwrap() error { return e.error }

// causeOf returns why a controller cannot serve, or "" for other errors.
func causeOf(err error) cluster.Cause {
	refusal, _ := errors.AsType[cannotServe](err)
	return refusal.cause
}

// serveLimit is how long restarted controllers may take to regain their quorum.
const serveLimit = 20 * time.Second

// outage tracks how long the controllers have been refusing requests, so that callers can give up.
type outage struct{ since time.Time }

func (o *outage) lasts(err error) bool {
	if o.since.IsZero() || causeOf(err) == "" {
		o.since = time.Now()
	}
	return time.Since(o.since) > scaled(serveLimit)
}

// apiAddress returns the API address that a member tries first. A controller's machine uses
// localhost if possible, because it may be unable to reach its own public address.
func apiAddress(settings config.Cluster) string {
	if strings.HasPrefix(settings.Controller.Listen, ":") && exists(settings.PKI.CAKeyFile()) {
		return "localhost" + settings.Controller.Listen
	}
	return settings.Controller.Address
}

// otherAPIs returns the addresses of the controllers other than that of the cluster file.
func otherAPIs(settings config.Cluster) []string {
	return slices.DeleteFunc(directory.APIs(settings), func(address string) bool { return address == settings.Controller.Address })
}

// operatorConfig says how root of a controller's machine reaches its controller at own, or another.
func operatorConfig(settings config.Cluster, own string) client.Config {
	addresses := append([]string{own}, otherAPIs(settings)...)
	return client.Config{Controller: strings.Join(addresses, ","), Certificate: settings.PKI.AdminFile(), CA: settings.PKI.CAFile()}
}
