package etcdstore

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"time"
)

// probeTimeout bounds the check of one endpoint.
const probeTimeout = 3 * time.Second

// reason finds out why the client cannot connect, because the client itself only keeps trying. Nil
// means unknown.
func reason(ctx context.Context, c Config) error {
	for _, endpoint := range c.Endpoints {
		where, err := url.Parse(endpoint)
		if err != nil {
			return err
		}
		if where.Host == "" { // a unix socket, in tests
			continue
		}
		if err := probe(ctx, where, c.TLS); err != nil {
			return fmt.Errorf("%s: %w", where.Host, err)
		}
	}
	return nil
}

// probe connects and waits for the first byte, which etcd sends after it has accepted the client's
// certificate.
func probe(ctx context.Context, where *url.URL, security *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	plain, err := (&net.Dialer{}).DialContext(ctx, "tcp", where.Host)
	if err != nil {
		return err
	}
	defer plain.Close()
	if where.Scheme != "https" {
		return nil
	}
	security = security.Clone()
	if security == nil {
		security = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	security.ServerName, security.NextProtos = where.Hostname(), []string{"h2"}
	secure := tls.Client(plain, security)
	if err := secure.HandshakeContext(ctx); err != nil {
		return err
	}
	if err := secure.SetReadDeadline(time.Now().Add(probeTimeout)); err != nil {
		return err
	}
	_, err = secure.Read(make([]byte, 1))
	return err
}
