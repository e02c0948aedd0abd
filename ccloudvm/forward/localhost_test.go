package forward

import (
	"net/netip"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestLocalhostForwardAvoidsTakenPortsAndEndsWithItsClient(t *testing.T) {
	guest := portOf(upperTCP(t, "tcp4", "127.0.0.1:0").Addr())
	// A program of the host that has only one of the addresses, as Vite does.
	taken := portOf(upperTCP(t, "tcp", netip.AddrPortFrom(loopbacks()[len(loopbacks())-1], 0).String()).Addr())
	g := localGuest{output: make(chan []byte)}
	r := start(t, Config{Address: own, Auto: true}, g)
	g.output <- listensOn(guest)
	require.Eventually(t, "the guest has reported", func() bool { return r.report().Limited == "" })

	got, release, err := OnLocalhost(t.Context(), r.socket, Localhost{int(guest): int(taken), 5432: 5432})
	require.NoError(t, err)
	if len(got) != 1 || got[int(guest)] <= int(taken) {
		t.Fatalf("got %v, want only a port above %d", got, taken)
	}
	rules := localRules(int(guest), got[int(guest)])
	for _, rule := range rules {
		exchange(t, dial(t, rule.Forward))
	}
	release()
	require.Eventually(t, "the port is closed", func() bool { return !r.relaying(rules[0].Forward, true) })
}

func TestSandboxGetsNoPortOfLocalhost(t *testing.T) {
	f := Forwarder{config: Config{Restricted: true, Localhost: Localhost{3000: 3000}}, listeners: listeners{{tcp, 3000}: {localhost}}}
	if got, routes := f.grant(Localhost{3000: 3000}), f.planLocal(); len(got)+len(routes) > 0 {
		t.Errorf("it gets %v and %v", got, routes)
	}
}
