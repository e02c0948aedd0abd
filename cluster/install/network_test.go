package install_test

import (
	"context"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// awkward is a network that lends addresses, but not to the third machine. The second one has a
// small MTU and no way for tunnels. All drop what they have not asked for, as with ufw.
const awkward = `
dnsmasq --conf-file=/dev/null --user=root --pid-file= --port=0 --interface=lan --no-ping --leasefile-ro --dhcp-range=10.77.0.100,10.77.0.150
ip -n machine-2 link set eth0 mtu 1400
nft 'add table bridge awkward; add chain bridge awkward from { type filter hook prerouting priority 0; }
	add rule bridge awkward from iifname port2 udp dport 8890 drop
	add rule bridge awkward from iifname port3 udp dport 67 drop'
for n in 1 2 3; do
	nsenter --net=/run/netns/machine-$n sh -ec 'iptables -P INPUT DROP; iptables -P FORWARD DROP
		iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -p icmp -j ACCEPT
		iptables -A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT'
done
`

// TestMachineNetworkFaults follows the advice of each refusal until the machines are a cluster.
func TestMachineNetworkFaults(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	defer cancel()
	machines := computers(t, 3)
	first, second, third := machines[0], machines[1], machines[2]
	t.Cleanup(func() { tellFailure(t, machines) })
	shell(t, awkward)
	refused := func(c computer, want string, args ...string) {
		t.Helper()
		if said, err := c.command(ctx, args...).CombinedOutput(); err == nil || !strings.Contains(string(said), want) {
			t.Errorf("%s on %s: %v, %s; want %q", args[0], c.name, err, said, want)
		}
	}
	refused(first, "use own or shared", "init", "--external", "mine")
	refused(first, "9000 is more than the 1500", "init", "--mtu", "9000")
	refused(first, "at least 1330", "init", "--mtu", "1280")
	said := first.once(ctx, "init")
	if !strings.Contains(said, "--external own") {
		t.Fatalf("init says %q", said)
	}
	refused(first, "egress mode is own", "init", "--external", "shared")
	words := strings.Fields(said)
	join := func(c computer, more ...string) []string {
		return slices.Concat(words[slices.Index(words, "join"):][:3], []string{"--name", c.name}, more)
	}
	refused(second, "MTU of 1400, and the cluster needs 1500", join(second)...)
	first.once(ctx, "init", "--mtu", "1400")
	done := make(chan struct{})
	go func() { // both wait for answers that do not come
		defer close(done)
		refused(third, "no DHCP server on eth0 grants", join(third)...)
	}()
	refused(second, "10.77.0.1 does not answer on UDP port 8890", join(second)...)
	<-done
	third.once(ctx, join(third, "--compute-only")...)

	how, _ := first.Operator()
	operator, err := client.New(how)
	require.NoError(t, err)
	defer operator.Close()
	if node, err := operator.Node(ctx, third.name); err != nil || slices.Contains(node.Roles, cluster.Network) {
		t.Errorf("the node without addresses is %+v, %v", node, err)
	}
	w := api.CreateWorkload{Name: "sleeper", Visibility: cluster.Public}
	w.Kind, w.Command = cluster.KindProcess, []string{"sleep", "infinity"}
	w.Requirements.VCPUs, w.Requirements.MemoryMiB = 0.1, 32
	_, err = operator.CreateWorkload(ctx, w)
	require.NoError(t, err)
	_, err = operator.CreateTenant(ctx, api.CreateTenant{Name: "blue"})
	require.NoError(t, err)
	blue := operator.ForTenant("blue")
	instances := active(ctx, t, blue, 3)
	if node, err := operator.Node(ctx, second.name); err != nil || node.State != cluster.NodeFull || node.Instances > 0 || !strings.Contains(node.Reason, "8890") {
		t.Errorf("the node without tunnels is %+v, %v", node, err)
	}
	shell(t, "nft delete table bridge awkward")
	machinetest.Eventually(t, "the node recovers", settleLimit, func() bool {
		node, err := operator.Node(ctx, second.name)
		return err == nil && node.State == cluster.NodeReady
	})

	last := active(ctx, t, blue, 1)[0]
	inside := func(script string) {
		t.Helper()
		machinetest.Eventually(t, script, settleLimit, func() bool {
			code, err := blue.Exec(ctx, last.ID, client.Execution{Command: []string{"sh", "-c", script}, Output: io.Discard, Errors: io.Discard})
			return code == 0 && err == nil
		})
	}
	inside("ip link show eth0 | grep 'mtu 1350'")
	for _, to := range instances {
		inside("ping -c 1 -W 1 -s 3000 " + to.Addresses[0].String())
	}
	inside("ping -c 1 -W 1 203.0.113.2")
	cncis, err := blue.CNCIs(ctx)
	require.NoError(t, err)
	shell(t, `for n in 1 2 3; do nsenter --net=/run/netns/machine-$n ping -c 1 -W 20 $1; done`, cncis[0].Underlay)
	// an address is open while it is the router's, and closed when a machine has taken it over
	shell(t, "ip addr add 10.77.1.3/32 dev lo")
	inside("ping -c 1 -W 1 10.77.1.3")
	shell(t, "ip addr del 10.77.1.3/32 dev lo; ip -n machine-3 addr add 10.77.1.3/32 dev lo; ip route add 10.77.1.3 via 10.77.0.3; ping -c 1 -W 20 10.77.1.3")
	inside("! ping -c 1 -W 1 10.77.1.3")

	for _, c := range slices.Backward(machines) {
		c.once(ctx, "leave", "--force")
		left, err := exec.CommandContext(ctx, "nsenter", "--net=/run/netns/machine-"+strings.TrimPrefix(c.name, "node-"), "sh", "-ec", "iptables -S; nft list tables; ip link").Output()
		if err != nil || strings.Contains(string(left), "ciao") {
			t.Errorf("%s has left (%v):\n%s", c.name, err, left)
		}
	}
}
