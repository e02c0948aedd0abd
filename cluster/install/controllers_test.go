package install_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// trio is a cluster of three machines, which become its controllers.
type trio struct {
	testing.TB
	ctx      context.Context
	machines []computer
	how      client.Config // of an operator
	operator *client.Client
}

// newTrio sets up machines that can run instances of one kind, containers or processes.
func newTrio(ctx context.Context, t testing.TB, machines []computer, kind cluster.Kind) *trio {
	first := machines[0]
	said := strings.Fields(first.once(ctx, "init", "--external", "shared"))
	var addresses []string
	for _, c := range machines {
		setUp := []string{"init"}
		if c.name != first.name {
			setUp = []string{"join", first.address, said[slices.Index(said, "join")+2], "--name", c.name}
			c.once(ctx, setUp...)
		}
		if kind == cluster.KindContainer {
			c.useSharedEngine()
			c.once(ctx, setUp...)
		}
		addresses = append(addresses, c.address)
	}
	c := &trio{TB: t, ctx: ctx, machines: machines}
	c.how, _ = first.Operator()
	c.how.Controller, c.how.Learned = strings.Join(addresses, ","), ""
	c.operator = c.client(c.how.Controller)
	return c
}

// client returns a new operator's client, which dials the addresses in the given order.
func (c *trio) client(addresses string) *client.Client {
	how := c.how
	how.Controller = addresses
	made, err := client.New(how)
	require.NoError(c, err)
	c.Cleanup(made.Close)
	return made
}

func (c *trio) promote() {
	promoted, err := c.operator.Promote(c.ctx, c.machines[1].name, c.machines[2].name)
	require.NoError(c, err)
	_, err = c.operator.AwaitPromotion(c.ctx, promoted, func(api.Controller) {})
	require.NoError(c, err)
}

// awaitHealth waits until all controllers vote and all nodes are ready, and returns the leader.
func (c *trio) awaitHealth() (leader computer) {
	c.Helper()
	var last string
	defer func() {
		if c.Failed() {
			c.Log(last)
		}
	}()
	machinetest.Eventually(c, "all controllers and nodes are up", settleLimit, func() bool {
		controllers, err := c.operator.Controllers(c.ctx)
		nodes, _ := c.operator.Nodes(c.ctx, "")
		nodes = slices.DeleteFunc(nodes, func(n api.Node) bool { return n.State != cluster.NodeReady })
		last = fmt.Sprintf("%d nodes are ready; the controllers are %+v, %v", len(nodes), controllers, err)
		controllers = slices.DeleteFunc(controllers, func(one api.Controller) bool { return !one.Up || one.Role != cluster.ControllerVoter })
		at := slices.IndexFunc(controllers, func(one api.Controller) bool { return one.Leader })
		if at < 0 || len(controllers) < len(c.machines) || len(nodes) < len(c.machines) {
			return false
		}
		leader = c.machines[slices.IndexFunc(c.machines, func(m computer) bool { return strings.HasPrefix(controllers[at].Address, m.address+":") })]
		return true
	})
	return leader
}

// addProcess creates a public workload of processes.
func (c *trio) addProcess(name string, command ...string) {
	w := api.CreateWorkload{Name: name, Visibility: cluster.Public}
	w.Kind, w.Command = cluster.KindProcess, command
	w.Requirements.VCPUs, w.Requirements.MemoryMiB = 0.01, 16
	_, err := c.operator.CreateWorkload(c.ctx, w)
	require.NoError(c, err)
}

func (c *trio) addTenant(name string) *client.Client {
	_, err := c.operator.CreateTenant(c.ctx, api.CreateTenant{Name: name})
	require.NoError(c, err)
	return c.operator.ForTenant(name)
}

// unplug drops every packet from and to a machine, as if it were off.
func (c computer) unplug() (plug func()) {
	shell(c.t, `nft "add table bridge cut$1
		add chain bridge cut$1 from { type filter hook prerouting priority 0; }; add rule bridge cut$1 from iifname port$1 drop
		add chain bridge cut$1 to { type filter hook postrouting priority 0; }; add rule bridge cut$1 to oifname port$1 drop"`, c.number())
	return func() { shell(c.t, "nft delete table bridge cut$1", c.number()) }
}

// dies cuts a machine's power without a last packet. The result boots it again.
func (c computer) dies(ctx context.Context) (boot func()) {
	plug := c.unplug()
	c.losesPower()
	return func() {
		plug()
		c.once(ctx, "init") // on any controller
	}
}
