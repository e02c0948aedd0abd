package kernel_test

import (
	"errors"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestEcho(t *testing.T) {
	l := newLAN(t)
	m1, m2 := l.machine(), l.machine()
	m1.start()
	m2.start()
	for _, c := range []struct {
		name, drops string
		want        error
		answers     [2]int // to two small and three large echoes
	}{
		{"open", "tcp dport 8890", nil, [2]int{2, 3}},
		{"closed on the way there", "iifname port2 udp dport 8890", network.ErrClosed, [2]int{}},
		{"closed on the way back", "iifname port1 udp dport 8890", network.ErrClosed, [2]int{}},
		{"a byte too narrow", "ip length > 1499", network.ErrNarrow, [2]int{2, 0}},
		{"open again, without fragments", "ip frag-off & 0x3fff != 0", nil, [2]int{2, 3}},
	} {
		l.Run("nft", "flush chain bridge guard from; add rule bridge guard from "+c.drops+" drop")
		require.Eventually(t, c.name, func() bool { return errors.Is(m2.node.Echo(t.Context(), m1.facts.Underlay), c.want) })
		require.Eventually(t, c.name+", in a round", func() bool {
			echoes := []network.Echo{{Peer: m1.facts.Underlay, Sent: 2}, {Peer: m1.facts.Underlay, Size: 1500, Sent: 3}}
			return m2.node.Echoes(t.Context(), echoes, 100*time.Millisecond) == nil && [2]int{echoes[0].Answered, echoes[1].Answered} == c.answers
		})
	}
}
