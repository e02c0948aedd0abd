package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/outside"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// The node with the CNCI loses its power, and later its network. Each time a stand-in serves the
// instances of the other nodes until the CNCI is back, and nobody types a command.
func TestMachineFailover(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	m := newMachine(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	m.must("setup", "--nodes", "3")
	away, err := outside.New()
	require.NoError(t, err)
	defer away.Close()
	blue := m.user(singlevm.OperatorName).ForTenant("blue")
	pinned := m.onEachNode(ctx, blue, 3)
	first := m.concentrator(ctx, pinned[0].Subnet)
	home := strconv.Itoa(m.numberOf(first.Node))
	survivors := slices.DeleteFunc(slices.Clone(pinned), func(i api.Instance) bool { return i.Node == first.Node })
	lent, err := blue.CreateExternalIP(ctx, api.CreateExternalIP{Pool: singlevm.PoolName, Instance: survivors[0].ID})
	require.NoError(t, err)
	m.served(ctx, blue, survivors[0], lent)
	for _, i := range pinned {
		require.NoError(t, execute(ctx, i, "touch", "/tmp/kept"))
	}

	for _, fault := range []string{"stop", "partition"} {
		begun := time.Now()
		m.must("node", fault, home)
		machinetest.Eventually(m, "a stand-in serves", commandLimit, func() bool { return m.concentrator(ctx, first.Subnet).StandIn })
		m.haveGateway(ctx, survivors, away)
		t.Logf("names and egress work %v after `node %s`", time.Since(begun), fault)
		if fault == "stop" { // a partitioned node still answers ARP for the external IP
			m.served(ctx, blue, survivors[0], lent)
		} else {
			m.losesStandIn(ctx, blue, survivors)
			m.haveGateway(ctx, survivors, away)
		}

		m.must("node", "heal", home)
		begun = time.Now()
		machinetest.Eventually(m, "only the first CNCI is left", commandLimit, func() bool {
			all, err := blue.CNCIs(ctx)
			spaces, _ := filepath.Glob(netns.Path("ciao-" + singlevm.ClusterName + "-cnci-*")) // the pattern is valid
			return err == nil && len(all) == 1 && all[0].ID == first.ID &&
				slices.Equal(spaces, []string{netns.Path(network.CNCINamespace(singlevm.ClusterName, first.ID))})
		})
		m.haveGateway(ctx, m.active(ctx, blue, pinned), away)
		m.served(ctx, blue, survivors[0], lent)
		t.Logf("all works %v after `node heal`", time.Since(begun))
		if now := m.concentrator(ctx, first.Subnet); now.Underlay != first.Underlay {
			t.Errorf("the CNCI's address was %s and is %s", first.Underlay, now.Underlay)
		}
	}
	for _, i := range pinned {
		if err := execute(ctx, i, "test", "-e", "/tmp/kept"); err != nil {
			t.Errorf("%s has lost its files: %v", i.Name, err)
		}
	}
	for _, then := range survivors {
		if now, err := blue.Instance(ctx, then.ID); err != nil || now.Generation != then.Generation || now.Outage != "" {
			t.Errorf("%s was generation %d and is %d, with outage %q: %v", then.Name, then.Generation, now.Generation, now.Outage, err)
		}
	}
	require.NoError(t, away.Close())
	m.cleanup()
	m.restored("two failovers and cleanup")
}

// losesStandIn cuts the second of three nodes off for a while. Nothing stands in for it, and an
// instance says why.
func (m *machine) losesStandIn(ctx context.Context, c *client.Client, survivors []api.Instance) {
	m.Helper()
	node := m.concentrator(ctx, survivors[0].Subnet).Node
	i := survivors[slices.IndexFunc(survivors, func(i api.Instance) bool { return i.Node != node })]
	number := strconv.Itoa(m.numberOf(node))
	m.must("node", "partition", number)
	machinetest.Eventually(m, i.Name+" tells of the outage", settleLimit, func() bool {
		now, err := c.Instance(ctx, i.ID)
		return err == nil && strings.Contains(now.Outage, "more than half") && strings.HasSuffix(now.Reason, now.Outage)
	})
	m.must("node", "heal", number)
}

// haveGateway waits until each instance resolves the next one's name, and reaches the outside by
// IPv4 and IPv6.
func (m *machine) haveGateway(ctx context.Context, instances []api.Instance, away *outside.Server) {
	m.Helper()
	for k, i := range instances {
		scripts := []string{"timeout 2 ping -c 1 " + instances[(k+1)%len(instances)].Name}
		for _, way := range away.Ways {
			scripts = append(scripts, "timeout 2 wget -q -O - "+way.URL())
		}
		for _, script := range scripts {
			machinetest.Eventually(m, fmt.Sprintf("`%s` works in %s", script, i.Name), settleLimit, func() bool {
				return execute(ctx, i, "sh", "-c", script) == nil
			})
		}
	}
}

// served waits until the instance answers at its external IP and at the port that is published on
// its CNCI's address.
func (m *machine) served(ctx context.Context, c *client.Client, server api.Instance, lent api.ExternalIP) {
	m.Helper()
	var last error
	defer func() {
		if m.Failed() {
			m.Logf("%s is not served: %v", server.Name, last)
		}
	}()
	machinetest.Eventually(m, server.Name+" is reached from outside its network", commandLimit, func() bool {
		var now api.Instance
		if now, last = c.Instance(ctx, server.ID); last != nil || len(now.Ports) != 1 {
			return false
		}
		port := now.Ports[0]
		last = errors.Join(
			answersHTTP(ctx, netip.AddrPortFrom(lent.Address, webPort).String()),
			answersHTTP(ctx, net.JoinHostPort(port.Host, strconv.Itoa(port.Published))))
		return last == nil
	})
}
