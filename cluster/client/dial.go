package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"
)

// stagger is the delay before the next address is dialled in parallel.
const stagger = 250 * time.Millisecond

// rivalsKey is the context key of the addresses that a dial races against.
type rivalsKey struct{}

// noConnection is the error of a dial that failed or lost the race. No request was sent.
type noConnection struct {
	failed attempts
	faster string // another address that has completed its handshake, if any
}

func (e *noConnection) Error() string { return "no connection: " + e.failed.Error() }

// racingDialer returns the DialTLSContext of a transport. It races an address against the rivals in
// the context. The race includes the TLS handshake, because the kernel of a frozen controller still
// accepts TCP connections.
//
// A transport files a connection under the address that it asked for, so a rival that wins is only
// named in the error, and the caller dials it again.
func racingDialer(config *tls.Config, protocols ...string) func(context.Context, string, string) (net.Conn, error) {
	config = config.Clone()
	config.NextProtos = protocols
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		rivals, _ := ctx.Value(rivalsKey{}).([]string)
		conn, winner, failed := race(ctx, append([]string{address}, rivals...), func(ctx context.Context, address string) (net.Conn, error) {
			return dialTLS(ctx, config, address)
		})
		if winner == address {
			return conn, nil
		}
		if conn != nil {
			conn.Close()
		}
		return nil, &noConnection{failed: failed, faster: winner}
	}
}

// race dials the addresses in order, each when an earlier one has failed or after stagger. It
// returns the first connection, if any, and the failures before it.
func race(ctx context.Context, addresses []string, dial func(context.Context, string) (net.Conn, error)) (_ net.Conn, winner string, failed attempts) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		attempt
		conn net.Conn
	}
	results, over := make(chan result), make(chan struct{})
	defer close(over)
	for next := 0; len(failed) < len(addresses); {
		var due <-chan time.Time
		if next < len(addresses) {
			go func(address string) {
				conn, err := dial(ctx, address)
				select {
				case results <- result{attempt{address, err}, conn}:
				case <-over:
					if err == nil {
						conn.Close()
					}
				}
			}(addresses[next])
			next, due = next+1, time.After(stagger)
		}
		select {
		case <-due:
		case r := <-results:
			if r.err == nil {
				return r.conn, r.address, failed
			}
			failed = append(failed, r.attempt)
		}
	}
	return nil, "", failed
}

func dialTLS(ctx context.Context, config *tls.Config, address string) (net.Conn, error) {
	plain, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address) // it has just been dialled
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := tls.Client(plain, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		plain.Close()
		if record, ok := errors.AsType[tls.RecordHeaderError](err); ok && string(record.RecordHeader[:]) == "HTTP/" {
			return nil, http.ErrSchemeMismatch
		}
		return nil, err
	}
	return conn, nil
}
