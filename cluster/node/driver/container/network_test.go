package container_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/driver/container/netplugin"
	"github.com/ciaocloud/ciao/internal/require"
)

// run creates and starts an instance.
func (n *node) run(t testing.TB, instance driver.Instance) {
	t.Helper()
	require.NoError(t, n.driver.Create(t.Context(), instance, nil))
	n.port(t, instance)
	require.NoError(t, n.driver.Start(t.Context(), instance.ID))
}

// output runs a script to its end and returns what it printed.
func (n *node) output(t testing.TB, instance driver.Instance) string {
	t.Helper()
	n.run(t, instance)
	ctx, cancel := context.WithTimeout(t.Context(), patient)
	defer cancel()
	var text bytes.Buffer
	require.NoError(t, n.driver.Logs(ctx, instance.ID, -1, true, &text))
	return text.String()
}

// TestNetworkBeforeFirstInstruction has the first process of a container look at its network at
// once.
func TestNetworkBeforeFirstInstruction(t *testing.T) {
	require.Docker(t)
	t.Run("hook", func(t *testing.T) { newNode(t, "").checkFirstInstruction(t) })
	t.Run("engine network", func(t *testing.T) { newNetworkedNode(t).checkFirstInstruction(t) })
}

func (n *node) checkFirstInstruction(t *testing.T) {
	instance := n.instance(t, "")
	instance.Spec.Command = []string{"ip", "addr"}
	got := n.output(t, instance)
	if strings.Contains(got, instance.Network.Addresses[1].String()+"/64 scope global tentative") {
		t.Errorf("the first instruction finds its IPv6 address not ready:\n%s", got)
	}
	for _, want := range []string{
		"inet " + instance.Network.Addresses[0].String() + "/24", "inet6 " + instance.Network.Addresses[1].String() + "/64", "link/ether " + instance.Network.MAC, "mtu 1450", "eth0",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the first instruction saw no %q in\n%s", want, got)
		}
	}
	routes := n.instance(t, "ip route; ip -6 route; cat /etc/resolv.conf")
	got = n.output(t, routes)
	resolver, direct := "nameserver 172.16.5.1", !n.networked || !n.reservesNames(t)
	if !direct {
		resolver = "ExtServers: [172.16.5.1]" // the engine's resolver asks only the subnet's
	}
	for _, want := range []string{"default via 172.16.5.1 dev eth0", "default via fdc0:ffee:1200:5::1 dev eth0", resolver, "search tenant.test"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if direct && strings.Contains(got, "127.0.0.11") {
		t.Errorf("names are asked of the engine's resolver and not of the subnet's:\n%s", got)
	}
}

// With servers of its own, a container needs the engine's resolver. The spare network of an earlier
// container has none, so it must not be used.
func TestDockerDNSWithOwnServers(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNetworkedNode(t)
	plain := n.instance(t, "true")
	require.NoError(t, n.driver.Create(t.Context(), plain, nil))
	require.NoError(t, n.driver.Delete(t.Context(), plain.ID))
	n.networked = false
	n.driver = n.open(t)
	c := n.changing(t, busybox)
	c.instance.Spec.DockerDNS, c.instance.Spec.DNS = true, []string{"172.16.5.53"}
	c.instance.Network.Addresses = c.instance.Network.Addresses[:1]
	for range 2 {
		c.with().want(ownAddresses, c.instance.Network.Addresses[0].String())
	}
	serveDNS(t, c.instance, map[string]string{"172.16.5.1": "db.", "172.16.5.53": "outside.test."})
	c.want(lookUp("db")+lookUp("outside.test"), "192.0.2.7 192.0.2.7")
}

// reservesNames says whether the engine refuses the names that keep its resolver away. No engine
// makes this network, because there can be only one without a driver.
func (n *node) reservesNames(t *testing.T) bool {
	_, err := n.engine.NetworkCreate(t.Context(), "container:"+n.config.Cluster,
		network.CreateOptions{Driver: "null"})
	return err != nil && strings.Contains(err.Error(), "is reserved")
}

// TestTenantsWithSameAddresses has two tenants with the same addresses on one node.
func TestTenantsWithSameAddresses(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	one, two := n.instance(t, untilStopped), n.instance(t, untilStopped)
	two.Tenant, two.Network.Subnet = "tenant-2", "subnet-2"
	two.Network.Addresses, two.Network.MAC = one.Network.Addresses, one.Network.MAC
	n.run(t, one)
	n.run(t, two)
}

func (n *node) networks(t testing.TB) int {
	t.Helper()
	found, err := n.engine.NetworkList(t.Context(), network.ListOptions{Filters: filters.NewArgs(
		filters.Arg("label", container.LabelCluster+"="+n.config.Cluster))})
	require.NoError(t, err)
	return len(found)
}

// TestNetworkGoesBeforeCreate has the network of an instance vanish before the create that uses it.
func TestNetworkGoesBeforeCreate(t *testing.T) {
	require.Docker(t)
	n := newNetworkedNode(t)
	first, second := n.instance(t, untilStopped), n.instance(t, untilStopped)
	require.NoError(t, n.driver.Create(t.Context(), first, nil))
	// which leaves its network to the second
	require.NoError(t, n.driver.Delete(t.Context(), first.ID))
	n.removeNetworks(t)
	n.run(t, second)
	n.run(t, first)
	for _, instance := range []driver.Instance{first, second} {
		if got, err := n.driver.Status(t.Context(), instance.ID); err != nil || got.Condition != driver.Running || got.Generation != 1 {
			t.Errorf("%s is %+v, %v", instance.Name, got, err)
		}
	}
	if got := n.networks(t); got != 2 {
		t.Errorf("%d networks of 2 instances", got)
	}
}

// TestNetworkGoesBeforeNewGeneration has an operator prune the engine's networks while an instance
// is stopped.
func TestNetworkGoesBeforeNewGeneration(t *testing.T) {
	require.Docker(t)
	n := newNetworkedNode(t)
	instance := n.instance(t, untilStopped)
	n.run(t, instance)
	require.NoError(t, n.driver.Stop(t.Context(), instance.ID, time.Second))
	n.removeNetworks(t)
	instance.Generation = 2
	n.run(t, instance)
	if got, err := n.driver.Status(t.Context(), instance.ID); err != nil || got.Condition != driver.Running || got.Generation != 2 {
		t.Errorf("it is %+v, %v", got, err)
	}
}

// TestNetworkOfAnEarlierCreate has a launcher look while one before it is making two containers,
// which the engine does not show yet, and then ask for them itself, in one order or the other:
// whose network is whose, it learns only then.
func TestNetworkOfAnEarlierCreate(t *testing.T) {
	require.Docker(t)
	for name, order := range map[string][]int{"in order": {0, 1}, "the last first": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			n := newNetworkedNode(t)
			before, later := []driver.Instance{n.instance(t, untilStopped), n.instance(t, untilStopped)}, n.open(t)
			for _, delete := range []bool{false, true} { // leave two networks
				for _, instance := range before {
					require.NoError(t, act(t, n.driver, instance, delete))
				}
			}
			if err := later.Delete(t.Context(), "nobody"); err != nil { // it looks what there is
				t.Fatal(err)
			}
			for _, instance := range before {
				require.NoError(t, act(t, n.driver, instance, false))
			}
			for _, i := range order {
				require.NoError(t, act(t, later, before[i], false))
			}
			third := n.instance(t, untilStopped)
			require.NoError(t, errors.Join(act(t, later, before[0], true), act(t, later, third, false)))
			if one, other := n.networkOf(t, before[1]), n.networkOf(t, third); one == other {
				t.Errorf("two containers are on network %s", one)
			}
		})
	}
}

// act has a driver make or delete an instance.
func act(t *testing.T, d *container.Driver, instance driver.Instance, delete bool) error {
	t.Helper()
	if delete {
		return d.Delete(t.Context(), instance.ID)
	}
	return d.Create(t.Context(), instance, nil)
}

func (n *node) networkOf(t *testing.T, instance driver.Instance) string {
	t.Helper()
	found, err := n.engine.ContainerInspect(t.Context(), container.Name(n.config.Node, instance.ID))
	require.NoError(t, err)
	return string(found.HostConfig.NetworkMode)
}

// TestNetworkComesAndGoes gives each instance a network, takes all away before the start, and
// leaves them to instances that come later, also when another launcher has taken over meanwhile.
func TestNetworkComesAndGoes(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNetworkedNode(t)
	one, two := n.instance(t, untilStopped), n.instance(t, untilStopped)
	for i, instance := range []driver.Instance{one, two} {
		require.NoError(t, n.driver.Create(t.Context(), instance, nil))
		n.port(t, instance)
		if got := n.networks(t); got != i+1 {
			t.Fatalf("%d networks after %d instances", got, i+1)
		}
	}
	n.removeNetworks(t)
	for _, instance := range []driver.Instance{one, two} {
		if err := n.driver.Start(t.Context(), instance.ID); err != nil {
			t.Fatalf("start after the network was lost: %v", err)
		}
	}
	n.driver = n.open(t)
	require.NoError(t, n.driver.Delete(t.Context(), one.ID))
	three, four := n.instance(t, untilStopped), n.instance(t, untilStopped)
	n.run(t, three)
	if got := n.networks(t); got != 2 {
		t.Errorf("%d networks after one instance took the place of another", got)
	}
	n.run(t, four)
	if got := n.networks(t); got != 3 {
		t.Errorf("%d networks of 3 instances", got)
	}
	for _, instance := range []driver.Instance{two, three, four} {
		require.NoError(t, n.driver.Delete(t.Context(), instance.ID))
	}
	require.NoError(t, n.driver.Clean(t.Context()))
	if got := n.networks(t); got != 0 {
		t.Errorf("%d networks after the node was cleaned", got)
	}
}

// TestEachContainerHasItsNetwork makes many containers at a time. No two may share a network: an
// engine miscounts a network's endpoints when several containers come and go there together
// (moby/moby#42119), and does not remove it until it is started again.
func TestEachContainerHasItsNetwork(t *testing.T) {
	require.Docker(t)
	n := newNetworkedNode(t)
	for round := range 2 { // the second has spare networks to share out, and new ones
		instances := make([]driver.Instance, 4+4*round)
		var all sync.WaitGroup
		for i := range instances {
			instances[i] = n.instance(t, "exit 0")
			all.Go(func() {
				if err := n.driver.Create(t.Context(), instances[i], nil); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		owners := map[string]string{}
		for _, instance := range instances {
			network := n.networkOf(t, instance)
			if other := owners[network]; other != "" {
				t.Errorf("%s and %s are on one network", other, instance.Name)
			}
			owners[network] = instance.Name
			if err := n.driver.Delete(t.Context(), instance.ID); err != nil {
				t.Error(err)
			}
		}
	}
}

func (n *node) removeNetworks(t *testing.T) {
	t.Helper()
	if _, err := n.engine.NetworksPrune(t.Context(), filters.NewArgs(filters.Arg("label", container.LabelCluster+"="+n.config.Cluster))); err != nil {
		t.Fatal(err)
	}
	if got := n.networks(t); got != 0 {
		t.Fatalf("%d networks are left", got)
	}
}

// TestPluginRestart has another process serve the plugin between two starts, as after a restart of
// the launcher.
func TestPluginRestart(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	config := n.config
	config.Node = "other-" + random(4)
	other := &node{config: config, engine: n.engine, networked: true}
	other.driver = other.open(t)
	stop := serve(t, config)
	instance := other.instance(t, untilStopped)
	other.run(t, instance)
	stop()
	stop = serve(t, config)
	defer stop()
	if err := other.driver.Stop(t.Context(), instance.ID, time.Second); err != nil {
		t.Error(err)
	}
	other.port(t, instance)
	if err := other.driver.Start(t.Context(), instance.ID); err != nil {
		t.Errorf("start with a new plugin: %v", err)
	}
	if list, err := n.driver.List(t.Context()); err != nil || len(list) != 0 {
		t.Errorf("another node's driver lists %v, %v", list, err)
	}
	if err := other.driver.Clean(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestPluginRefuses asks the plugin directly.
func TestPluginRefuses(t *testing.T) {
	directory := t.TempDir()
	config := netplugin.Config{Cluster: "t", Node: "0123456789", Directory: directory}
	plugin, err := netplugin.Listen(config)
	require.NoError(t, err)
	if _, err := netplugin.Listen(config); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("a second plugin on the same socket: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- plugin.Run(ctx) }()
	call := caller(t, directory+"/ciao-t-01234567.sock")
	for name, body := range map[string]string{
		"no options":  `{"EndpointID":"e"}`,
		"no address":  `{"EndpointID":"e","Options":{"ciao.port":"p","ciao.mac":"02:00:00:00:00:01","ciao.gateway":"10.0.0.1"}}`,
		"not an MAC":  `{"EndpointID":"e","Options":{"ciao.port":"p","ciao.mac":"x","ciao.address":"10.0.0.2/24","ciao.gateway":"10.0.0.1"}}`,
		"no IPv6":     `{"EndpointID":"e","Options":{"ciao.port":"p","ciao.mac":"02:00:00:00:00:01","ciao.address":"10.0.0.2/24","ciao.gateway":"10.0.0.1","ciao.address6":"10.0.0.2/24"}}`,
		"no gateway6": `{"EndpointID":"e","Options":{"ciao.port":"p","ciao.mac":"02:00:00:00:00:01","ciao.address":"10.0.0.2/24","ciao.gateway":"10.0.0.1","ciao.address6":"fd00::2/64"}}`,
		"long name":   `{"EndpointID":"e","Options":{"ciao.port":"ppppppppppppppppp"}}`,
		"not an JSON": `{`,
	} {
		if got := call("NetworkDriver.CreateEndpoint", body); got["Err"] == nil {
			t.Errorf("%s: %v", name, got)
		}
	}
	if got := call("NetworkDriver.Join", `{"EndpointID":"nobody"}`); got["Err"] == nil {
		t.Errorf("join of an unknown endpoint: %v", got)
	}
	if got := call("Plugin.Activate", ""); got["Err"] != nil {
		t.Errorf("activate: %v", got)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if _, err := net.Dial("unix", directory+"/ciao-t-01234567.sock"); err == nil {
		t.Error("the socket is still served")
	}
}

// caller makes the engine's side of the plugin protocol.
func caller(t *testing.T, socket string) func(call, body string) map[string]any {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	return func(call, body string) map[string]any {
		answer, err := (&http.Client{Transport: transport}).Post("http://plugin/"+call, "application/json", strings.NewReader(body))
		require.NoError(t, err)
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		got := map[string]any{}
		if err := json.Unmarshal(text, &got); err != nil {
			t.Fatalf("%s answered %q", call, text)
		}
		return got
	}
}
