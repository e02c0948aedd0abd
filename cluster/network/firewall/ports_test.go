package firewall

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestPortsBesideAGateway(t *testing.T) {
	require.Command(t, "nft", "iptables")
	space := networktest.NewSpace(t)
	const reload = "iptables -P INPUT DROP; iptables -F INPUT; iptables -A INPUT -j REJECT"
	space.Run("sh", "-ec", reload)
	before, gateway := state(space), newTestHost(t, space)
	ports := &Ports{Cluster: "test", Interface: "eth0", Open: []string{"8888/tcp", "8890/udp"}, Namespace: space.Path()}
	apply := func(want string) string {
		t.Helper()
		require.NoError(t, ports.Apply(t.Context()))
		require.NoError(t, gateway.Apply(t.Context()))
		rules := space.Run("iptables", "-S", "INPUT")
		if ahead, _, _ := strings.Cut(rules, "REJECT"); !strings.Contains(ahead, want) || strings.Count(rules, "ciao/test/ports") != len(ports.Open) {
			t.Fatalf("want %s for %s:\n%s", want, ports.Open, rules)
		}
		return space.Run("nft", "-a", "list", "ruleset")
	}
	const tunnels = `-i eth0 -p udp -m udp --dport 8890 -m comment --comment "ciao/test/ports" -j ACCEPT`
	if diff := cmp.Diff(apply(tunnels), apply(tunnels)); diff != "" {
		t.Errorf("rules that were right were made again:\n%s", diff)
	}
	space.Run("sh", "-ec", reload)
	apply(tunnels)
	ports.Open[0] = "9100/tcp"
	apply("--dport 9100")
	require.NoError(t, (&Ports{Cluster: "test", Namespace: space.Path()}).Remove(t.Context()))
	require.NoError(t, gateway.Remove(t.Context()))
	if diff := cmp.Diff(before, state(space)); diff != "" {
		t.Errorf("not as before (-before +after):\n%s", diff)
	}
}

func TestCovers(t *testing.T) {
	for list, want := range map[string]bool{"": false, "22/tcp 8890/udp": true, "8890/tcp": false, "1025-65535/udp": true, "1-8889/udp 8891/udp": false} {
		if covers(list, "8890/udp") != want {
			t.Errorf("%q covers 8890/udp: want %t", list, want)
		}
	}
}
