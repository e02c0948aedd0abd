// Package transfertest connects nodes over loopback, with real TLS.
package transfertest

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"net/netip"
	"testing"

	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Authority returns a new CA.
func Authority(t testing.TB) *certs.Authority {
	t.Helper()
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	return authority
}

// Config returns the configuration of a compute node that listens on a free port of 127.0.0.1. Its
// timeouts suit a busy machine.
func Config(t testing.TB, authority *certs.Authority, node ssntp.ID) transfer.Config {
	t.Helper()
	pair, err := authority.Issue(certs.Node(node, ssntp.RoleAgent))
	require.NoError(t, err)
	return transfer.Config{
		Node:        node.String(),
		Roots:       authority.Pool,
		Certificate: func() (*tls.Certificate, error) { return pair.TLS(), nil },
		Listen: func(ctx context.Context, network, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, network, "127.0.0.1"+address)
		},
		TimeScale: 10,
	}
}

// Address returns the address of a node with such a configuration.
func Address(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port)
}

// Pair returns both ends of a link, which are closed when the test ends.
func Pair(t testing.TB) (source, target *transfer.Link) {
	t.Helper()
	authority := Authority(t)
	from, to := Config(t, authority, ssntp.NewID()), Config(t, authority, ssntp.NewID())
	ticket := task.Ticket{From: from.Node, To: to.Node, Secret: rand.Text()}
	target, port, err := transfer.New(to).Expect("attempt", ticket)
	require.NoError(t, err)
	t.Cleanup(func() { target.Close() })
	source, err = transfer.New(from).Connect(t.Context(), "attempt", ticket, Address(port))
	require.NoError(t, err)
	t.Cleanup(func() { source.Close() })
	return source, target
}
