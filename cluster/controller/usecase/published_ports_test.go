package usecase

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// publish makes a workload with published ports.
func (w *world) publish(name string, ports ...cluster.PortSpec) {
	w.t.Helper()
	spec := containerSpec()
	spec.Ports = ports
	if _, err := w.c.CreateWorkload(w.ctx, Operator, WorkloadRequest{Name: name, Spec: spec}); err != nil {
		w.t.Fatal(err)
	}
}

// leads are the hosts that a port of the CNCI leads to, as all CNCIs have applied it.
func (w *world) leads(published uint16) (hosts []string) {
	w.fake.with(func() {
		for _, agent := range w.fake.agents {
			for host, ports := range agent.ports {
				if slices.ContainsFunc(ports, func(p payload.EndpointPort) bool { return !p.External && p.Published == published }) {
					hosts = append(hosts, host)
				}
			}
		}
	})
	return hosts
}

func (w *world) published(instance string) []PublishedPort {
	return w.c.PublishedPorts(w.instance(instance))
}

func TestPublishedPorts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("lab", "203.0.113.16/28")
		w.publish("server",
			cluster.PortSpec{Port: 80},
			cluster.PortSpec{Port: 53, Protocol: cluster.UDP, Published: 53},
			cluster.PortSpec{Port: 81},
			cluster.PortSpec{Port: 8080, Address: cluster.AtExternalIP, Published: 80})
		w.createOf("server", "s", 1)
		w.untilState(cluster.Active, 1)
		onCNCI := []payload.EndpointPort{{Published: 16008, Port: 80}, {Published: 53, Port: 53, UDP: true}, {Published: 16009, Port: 81}, {Published: 80, Port: 8080, External: true}}
		applied := func() (ports []payload.EndpointPort) {
			w.fake.with(func() {
				for _, agent := range w.fake.agents {
					ports = append(ports, agent.ports["s"]...)
				}
			})
			return ports
		}
		if diff := cmp.Diff(onCNCI, applied()); diff != "" {
			t.Error("the CNCI has (-want +got):", diff)
		}
		cncis, _, err := w.c.CNCIs(w.ctx, w.tenant.ID, Page{})
		if err != nil || len(cncis) != 1 {
			t.Fatal(cncis, err)
		}
		own := cncis[0].Underlay
		want := []PublishedPort{
			{netip.AddrPortFrom(own, 16008), cluster.TCP, 80, ""}, {netip.AddrPortFrom(own, 53), cluster.UDP, 53, ""}, {netip.AddrPortFrom(own, 16009), cluster.TCP, 81, ""},
		}
		same := cmpopts.EquateComparable(netip.AddrPort{})
		if diff := cmp.Diff(want, w.published("s"), same); diff != "" {
			t.Error("without an external IP (-want +got):", diff)
		}
		one, two := w.lendTo("s"), w.lendTo("s")
		for _, address := range slices.Sorted(slices.Values([]string{one, two})) {
			want = append(want, PublishedPort{netip.AddrPortFrom(netip.MustParseAddr(address), 80), cluster.TCP, 8080, ""})
		}
		if diff := cmp.Diff(want, w.published("s"), same); diff != "" {
			t.Error("with two external IPs (-want +got):", diff)
		}
		w.restart()
		w.untilExternal(one, cluster.ExternalMapped)
		if diff := cmp.Diff(onCNCI, applied()); diff != "" {
			t.Error("after a restart the CNCI has (-want +got):", diff)
		}
	})
}

func TestNamedPortLeadsToOneInstance(t *testing.T) {
	inOffice(t, func(w *world) {
		w.publish("server", cluster.PortSpec{Port: 80, Published: 8080})
		w.publish("other", cluster.PortSpec{Port: 8080}, cluster.PortSpec{Port: 81, Published: 8080})
		w.publish("datagrams", cluster.PortSpec{Port: 81, Published: 8080, Protocol: cluster.UDP})
		w.publish("chosen", cluster.PortSpec{Port: 8080})
		ask := func(tenant, workload, name string, count int) error {
			_, err := w.c.CreateInstances(w.ctx, tenant, InstanceRequest{Workload: workload, Name: name, Count: count})
			return err
		}
		red, blue := w.tenant.ID, w.addTenant("blue").ID
		refused := func(err, class error, says string) {
			t.Helper()
			if !errors.Is(err, class) || !strings.Contains(err.Error(), says) {
				t.Errorf("%v, want %v that says %q", err, class, says)
			}
		}
		allowed := func(err error) {
			t.Helper()
			if err != nil {
				t.Error(err)
			}
		}
		refused(ask(red, "server", "s", 2), cluster.ErrInvalid, "port 8080/tcp of the CNCI: invalid: it can be forwarded to one instance only; create one")
		allowed(ask(red, "server", "s", 1))
		// s is still in its batch
		refused(ask(red, "server", "t", 1), cluster.ErrConflict, "port 8080/tcp of the CNCI: conflict: it is forwarded to instance s; delete that first")
		allowed(w.c.unfoldAll(w.ctx, Operator))
		refused(ask(red, "other", "t", 1), cluster.ErrConflict, "it is forwarded to instance s")
		allowed(ask(red, "datagrams", "d", 1))
		allowed(ask(red, "chosen", "c", 3))
		allowed(ask(blue, "server", "s", 1))
		if got := len(w.instances()); got != 6 {
			t.Errorf("%d instances are there, want 6", got)
		}
	})
}

// A named port is its instance's until that is gone.
func TestNamedPortIsFreeAfterItsInstanceIsGone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.publish("server", cluster.PortSpec{Port: 80, Published: 8080})
		w.createOf("server", "s", 1)
		w.untilState(cluster.Active, 1)
		if _, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "s", false); err != nil {
			t.Fatal(err)
		}
		w.untilGone()
		w.createOf("server", "t", 1)
		w.until("it leads to the next", func() bool { return slices.Equal(w.leads(8080), []string{"t"}) })
	})
}

// starting has an instance of a workload that starts elsewhere first, and publishes port 8080 of
// the CNCI, run on the first of two nodes.
func (w *world) starting(name string) {
	w.t.Helper()
	spec := containerSpec()
	spec.Drain, spec.Ports = cluster.StartFirst, []cluster.PortSpec{{Port: 80, Published: 8080}}
	if _, err := w.c.CreateWorkload(w.ctx, Operator, WorkloadRequest{Name: "starting", Spec: spec}); err != nil {
		w.t.Fatal(err)
	}
	w.createOf("starting", name, 1)
	w.untilState(cluster.Active, 1)
}

func TestSuccessorInheritsNamedPorts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.starting("s")
		first, second := w.fake.order[0], w.fake.addNode(2)
		w.until("the second is ready", func() bool { n, _ := w.c.Node(w.ctx, second); return n.State == cluster.NodeReady })
		w.evacuate(first, false)
		w.until("it is replaced", func() bool { return w.replaced(1, second) })
		w.until("the port leads to the successor", func() bool { return slices.Equal(w.leads(8080), []string{"s-r1"}) })
		if got := w.published("s-r1"); len(got) != 1 || got[0].At.Port() != 8080 {
			t.Errorf("the successor publishes %v", got)
		}
	})
}

// Where another instance of the successor's subnet has the port, the old one moves instead, and
// keeps its subnet.
func TestSuccessorDoesNotTakeTheNamedPortOfOthers(t *testing.T) {
	inWorld(t, func(w *world) {
		bits := cluster.MaxSubnetBits
		if _, err := w.c.UpdateTenant(w.ctx, "red", TenantUpdate{SubnetBits: &bits}); err != nil {
			t.Fatal(err)
		}
		w.starting("s")
		w.create(4, "web") // the subnet is full
		w.publish("server", cluster.PortSpec{Port: 80, Published: 8080})
		w.createOf("server", "holder", 1)
		w.untilState(cluster.Active, 6)
		before := w.instance("s")
		if before.Subnet == w.instance("holder").Subnet {
			t.Fatal("both are in one subnet: this shows nothing")
		}
		first, second := w.fake.order[0], w.fake.addNode(2)
		w.until("the second is ready", func() bool { n, _ := w.c.Node(w.ctx, second); return n.State == cluster.NodeReady })
		w.evacuate(first, false)
		w.until("all have moved", func() bool { return w.replaced(6, second) })
		if now := w.instance("s"); now.ID != before.ID || w.hasEvent("NotReplaced") != 1 {
			t.Errorf("%s became %s, with %d events", before.ID, now.ID, w.hasEvent("NotReplaced"))
		}
		w.until("each port leads where it did", func() bool { got := w.leads(8080); slices.Sort(got); return slices.Equal(got, []string{"holder", "s"}) })
	})
}

// Where CNCIs share the machines' addresses, no number leads to instances of two subnets, and
// numbers go back with their instances.
func TestPortsOfMachinesAreUnique(t *testing.T) {
	inWorld(t, func(w *world) {
		w.sharedPorts = true
		w.restart()
		w.publish("server", cluster.PortSpec{Port: 80}, cluster.PortSpec{Port: 81})
		w.publish("named", cluster.PortSpec{Port: 443, Published: 443})
		green := w.addTenant("green")
		w.createOf("server", "s", 3)
		if _, err := w.c.CreateInstances(w.ctx, green.ID, InstanceRequest{Workload: "server", Name: "g", Count: 3}); err != nil {
			t.Fatal(err)
		}
		w.untilState(cluster.Active, 6)
		taken := map[uint16]string{}
		for _, i := range w.instances() {
			for _, port := range w.c.PublishedPorts(i) {
				if other, is := taken[port.At.Port()]; is || port.At.Port() < cluster.FirstChosenPort {
					t.Errorf("port %d of %s leads to %s, too", port.At.Port(), i.Name, other)
				}
				taken[port.At.Port()] = i.Name
			}
		}
		if len(taken) != 12 {
			t.Errorf("%d ports are published, want two of each of six instances", len(taken))
		}

		w.fake.with(func() { w.fake.occupied = 443 })
		w.createOf("named", "secret", 1)
		w.untilState(cluster.Active, 7)
		w.createOf("server", "last", 1) // the CNCI reports again
		w.untilState(cluster.Active, 8)
		if told := w.hasEvent("NotPublished"); told != 1 {
			t.Errorf("%d events tell of a port that a program of the machine has, not one", told)
		}
		_, err := w.c.CreateInstances(w.ctx, green.ID, InstanceRequest{Workload: "named", Count: 1})
		if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "another tenant has it") || strings.Contains(err.Error(), "secret") {
			t.Errorf("a second instance with the same port of the machines: %v", err)
		}

		for _, i := range w.instances() {
			if _, err := w.c.DeleteInstance(w.ctx, Operator, i.ID, false); err != nil {
				t.Fatal(err)
			}
		}
		w.until("they are gone", func() bool { return len(w.instances()) == 0 })
		for claim := range state.Claims.All(w.db.Latest()) {
			if strings.HasPrefix(claim.Key, "ports/") {
				t.Errorf("%s is left", claim.Key)
			}
		}
	})
}

func TestOnlyServicesPublishOnTheIngress(t *testing.T) {
	inWorld(t, func(w *world) {
		w.publish("mail", cluster.PortSpec{Port: 25, Address: cluster.AtIngress})
		_, err := w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "mail", Count: 1})
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "only a service") {
			t.Errorf("got %v", err)
		}
	})
}
