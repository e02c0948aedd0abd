package kernel_test

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
)

func TestEcho(t *testing.T) {
	l := newLAN(t)
	m1, m2 := l.machine(), l.machine()
	m1.start()
	m2.start()
	for _, c := range []struct {
		name, drops string
		want        error
	}{
		{"open", "tcp dport 8890", nil},
		{"closed on the way there", "iifname port2 udp dport 8890", network.ErrClosed},
		{"closed on the way back", "iifname port1 udp dport 8890", network.ErrClosed},
		{"a byte too narrow", "ip length > 1499", network.ErrNarrow},
		{"open again, without fragments", "ip frag-off & 0x3fff != 0", nil},
	} {
		l.Run("nft", "flush chain bridge guard from; add rule bridge guard from "+c.drops+" drop")
		networktest.Eventually(t, c.name, func() bool { return errors.Is(m2.node.Echo(t.Context(), m1.facts.Underlay), c.want) })
	}
}
