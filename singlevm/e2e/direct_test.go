package e2e

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// forwardDirectly takes instances on different nodes, and checks two that are not beside the CNCI.
// Each one's node has a forwarding entry for the other, their traffic passes neither the CNCI nor
// its node, and the entry goes when the second is deleted.
func (m *machine) forwardDirectly(ctx context.Context, blue *client.Client, ends []api.Instance) {
	nodes, err := m.user(singlevm.OperatorName).Nodes(ctx, "")
	require.NoError(m, err)
	underlay := make(map[string]string)
	for _, node := range nodes {
		if len(node.Underlay) > 0 {
			underlay[node.ID] = node.Underlay[0].String()
		}
	}
	cnci := m.concentrator(ctx, ends[0].Subnet)
	ends = slices.DeleteFunc(ends, func(i api.Instance) bool { return i.Node == cnci.Node })[:2]
	for i, from := range ends {
		to := ends[1-i]
		machinetest.Eventually(m, "an entry for "+to.Name, commandLimit, func() bool {
			return strings.Contains(m.entries(from), to.MAC+" dst "+underlay[to.Node])
		})
	}
	m.passBy(cnci, ends[0], ends[1])
	m.passBy(cnci, ends[1], ends[0])

	if _, err := blue.DeleteInstance(ctx, ends[1].ID); err != nil {
		m.Fatal(err)
	}
	machinetest.Eventually(m, "the entry of a deleted instance to go", commandLimit, func() bool {
		return !strings.Contains(m.entries(ends[0]), ends[1].MAC+" dst ")
	})
}

// entries are the forwarding entries of the instance's subnet on its node.
func (m *machine) entries(instance api.Instance) string {
	m.Helper()
	return m.tool("bridge", "-n", network.NodeNamespace(singlevm.ClusterName, instance.Node), "fdb", "show", "dev", network.VXLANName(instance.Subnet))
}

func (m *machine) tool(name string, args ...string) string {
	m.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		m.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// concentrator is the CNCI of a subnet.
func (m *machine) concentrator(ctx context.Context, subnet string) api.CNCI {
	m.Helper()
	all, err := m.user(singlevm.OperatorName).CNCIs(ctx)
	at := slices.IndexFunc(all, func(c api.CNCI) bool { return c.Subnet == subnet && !c.Standby })
	if err != nil || at < 0 {
		m.Fatalf("subnet %s has no CNCI: %v, %v", subnet, all, err)
	}
	return all[at]
}

// passBy has one instance send to another, and then to all. The CNCI and its node, where neither of
// the two is, must get the second alone.
func (m *machine) passBy(cnci api.CNCI, from, to api.Instance) {
	m.Helper()
	listen := func(namespace, link string) *networktest.Wire {
		return networktest.Listen(m, networktest.OpenSpace(m, netns.Path(namespace)), link)
	}
	bystanders := map[string]*networktest.Wire{
		"the CNCI":       listen(network.CNCINamespace(singlevm.ClusterName, cnci.ID), network.SubnetLink),
		"the third node": listen(network.NodeNamespace(singlevm.ClusterName, cnci.Node), network.Underlay),
	}
	receiver := networktest.Listen(m, m.inside(to), "eth0")
	forOne, forAll := "for one, from "+from.Name, "for all, from "+from.Name
	m.say(from, to.Addresses[0], forOne)
	if !receiver.Sees(forOne, networktest.Arrival) {
		m.Fatalf("%s does not get what %s sends", to.Name, from.Name)
	}
	m.say(from, netip.AddrFrom4([4]byte{255, 255, 255, 255}), forAll)
	for name, wire := range bystanders {
		if wire.SeesBefore(forAll, forOne) {
			m.Errorf("%s got what %s sent to %s", name, from.Name, to.Name)
		}
	}
}

// say sends a datagram from an instance.
func (m *machine) say(from api.Instance, to netip.Addr, text string) {
	m.Helper()
	m.inside(from).Do(func() error {
		conn, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, 7)))
		if err != nil {
			return err
		}
		_, err = conn.Write([]byte(text))
		return errors.Join(err, conn.Close())
	})
}

// inside is the network namespace of an instance's container.
func (m *machine) inside(i api.Instance) *networktest.Space {
	m.Helper()
	pid := m.tool("docker", "inspect", "-f", "{{.State.Pid}}", container.Name(i.Node, i.ID))
	return networktest.OpenSpace(m, filepath.Join("/proc", strings.TrimSpace(pid), "ns", "net"))
}
