package reconciler

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network/ipam"
	"github.com/ciaocloud/ciao/internal/require"
)

// As many instances as a subnet holds, with as much of everything as they may have, fit into one
// frame.
func TestWantedStateOfAFullSubnetIsOneFrame(t *testing.T) {
	const frame = 1 << 20 // the most that a frame carries unless it is told otherwise
	spec := cluster.WorkloadSpec{Kind: cluster.KindVM, Image: "x"}
	for port := range cluster.MaxPorts {
		p := cluster.PortSpec{Port: 60000 + port}
		if port >= cluster.MaxChosenPorts {
			p.Address, p.Published = cluster.AtExternalIP, 50000+port
		}
		spec.Ports = append(spec.Ports, p)
	}
	spec = spec.WithDefaults()
	n := newNetwork(new(dueNetworks))
	n.subnet = cluster.Subnet{ID: uuid.NewString(), Tenant: uuid.NewString(), Prefix: netip.MustParsePrefix("172.16.0.0/20"), Prefix6: netip.MustParsePrefix("fd00:1:2:3::/64")}
	for k := range uint32(ipam.Capacity(n.subnet.Prefix)) {
		host := k + ipam.Gateway + 1
		address := cluster.HostAddress(n.subnet.Prefix, host)
		n.join(cluster.Instance{
			ID: uuid.NewString(), Name: fmt.Sprintf("%063d", host), Kind: cluster.KindVM, Spec: spec, MAC: cluster.HardwareAddress(address), Node: "node",
			Addresses: []netip.Addr{address, cluster.HostAddress(n.subnet.Prefix6, host)},
		})
	}
	wanted := n.build(1, "tenant.ciao", nil)
	body, err := payload.Encode(payload.Configure{CNCI: &wanted.body})
	require.NoError(t, err)
	if len(wanted.body.Endpoints) != ipam.MaxHosts || len(body) > frame {
		t.Errorf("%d hosts make %d bytes, want %d in at most %d", len(wanted.body.Endpoints), len(body), ipam.MaxHosts, frame)
	}
}

// A port that passes on is a reason to tell the CNCI, though nothing else has changed.
func TestWantedStateWithOtherPortsIsAnother(t *testing.T) {
	i := cluster.Instance{ID: "i", Node: "node", Addresses: []netip.Addr{netip.MustParseAddr("172.16.0.2")},
		Spec: cluster.WorkloadSpec{Kind: cluster.KindContainer, Ports: []cluster.PortSpec{{Port: 80, Published: 80}}}.WithDefaults()}
	n := newNetwork(new(dueNetworks))
	n.subnet.Prefix = netip.MustParsePrefix("172.16.0.0/24")
	build := func() *wanted {
		n.join(i)
		return n.build(1, "tenant.ciao", nil)
	}
	before, again := build(), build()
	if i.Retired = true; !again.equal(before) || build().equal(before) {
		t.Error("the two are taken for the same")
	}
}

func TestStandInDoesNotTrustInstancesOfTheDeadNode(t *testing.T) {
	n := newNetwork(new(dueNetworks))
	n.observeCNCI(cluster.Instance{ID: "first", Node: "dead", AgentLost: time.Now()})
	for _, node := range []string{"dead", "live"} {
		i := cluster.Instance{ID: node, Node: node, State: cluster.Active, Service: "web", Probe: cluster.Verdict{Status: cluster.HealthPassing}}
		n.join(i)
		n.observeProbe(i)
	}
	if p := n.build(1, "tenant.ciao", nil).body.Probes; len(p) != 2 || p[0].Seed != cluster.HealthFailing || p[1].Seed != cluster.HealthPassing {
		t.Errorf("the probes are %+v", p)
	}
}

// A new leader may send a configuration before it notices that its scheduler is dead.
func TestConfigurationIsRepeatedAtOnceThroughANewScheduler(t *testing.T) {
	db := looptest.Open(t)
	r, err := New(Config{Store: db})
	require.NoError(t, err)
	now, n := time.Now(), newNetwork(new(dueNetworks))
	n.agent = &agent{cnci: cluster.Instance{State: cluster.Active, Desired: cluster.WantActive}, flight: &wanted{sent: now, tries: 1}}
	r.networks["s"], n.agents["c"] = n, n.agent
	for _, step := range []struct {
		resumed bool
		tries   int
	}{{true, 1}, {false, 2}} {
		r.linkUp(step.resumed)
		if r.configure(db.Latest(), n, n.agent, now); n.flight.tries != step.tries {
			t.Errorf("%+v: it was sent %d times", step, n.flight.tries)
		}
	}
}
