package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Guest says which VMs a test starts. The zero value means none.
type Guest struct {
	Workload string        // a public one, or ownGuest
	User     string        // whom the instance's key logs in
	Boot     time.Duration // until an emulated guest on a busy machine accepts a login
}

// Tiny is the guest of the public workload tiny.
var Tiny = Guest{Workload: "tiny", User: "root", Boot: 4 * time.Minute}

// ownGuest is a workload that StartMixed creates.
const ownGuest = bat.Prefix + "guest"

// Mixed is the network of the tenant Blue, with instances of every kind that the cluster runs,
// beside that of the tenant Green, which has the same IPv4 range.
type Mixed struct {
	Blue, Green *bat.Tenant
	Containers  []api.Instance // two of Blue, which are web servers
	Processes   []api.Instance // one of Blue, or none
	VMs         []api.Instance // two of Blue, or none

	t       *bat.T
	guest   Guest
	key     bat.Key
	greens  []api.Instance // one more than Blue has: the last has an address that Blue does not use
	exposed []netip.Addr   // external IPs of the first container
	logins  [][]string     // HOST:PORT, for each VM
}

func everyKind(ctx context.Context, t *bat.T) {
	mixed := StartMixed(ctx, t, Guest{Workload: ownGuest, User: Tiny.User, Boot: Tiny.Boot})
	mixed.CheckContainersAndProcesses(ctx)
	mixed.Expose(ctx, netip.Addr.Is4)
	mixed.Expose(ctx, netip.Addr.Is6)
	mixed.CheckVMs(ctx)
	mixed.CheckCNCI(ctx)
	mixed.Delete(ctx)
}

// StartMixed returns when all instances are active. The VMs are still booting then.
func StartMixed(ctx context.Context, t *bat.T, guest Guest) *Mixed {
	m := &Mixed{Blue: t.Tenant(ctx), Green: t.Tenant(ctx), t: t, guest: guest, key: t.Key(guest.User)}
	create := func(tenant *bat.Tenant, kind cluster.Kind, name string, count int) []api.Instance {
		workload := t.Cluster.SleeperOf(kind, name)
		workload.Requirements = api.Requirements{VCPUs: bat.ProbeVCPUs, MemoryMiB: 32}
		if tenant == m.Blue && kind == cluster.KindContainer {
			workload.Command[2] = fmt.Sprintf("httpd -p %d -h /; %s", webPort, workload.Command[2])
			workload.Ports = []api.PortSpec{{Port: webPort}}
		}
		tenant.Workload(ctx, workload)
		return tenant.Create(ctx, api.CreateInstances{Workload: name, Name: name, Count: count})
	}
	if guest.Workload == ownGuest {
		m.Blue.Workload(ctx, t.Cluster.SleeperOf(cluster.KindVM, ownGuest))
	}
	if guest.Workload != "" { // first, because they take longest
		m.VMs = m.Blue.Create(ctx, api.CreateInstances{
			Workload: guest.Workload,
			Name:     "vm",
			Count:    2,
			SSHKeys:  []string{m.key.Public()},
		})
	}
	m.Containers = create(m.Blue, cluster.KindContainer, "container", 2)
	cheapest := cluster.KindContainer
	if slices.Contains(t.Kinds(ctx), cluster.KindProcess) {
		cheapest = cluster.KindProcess
		m.Processes = create(m.Blue, cluster.KindProcess, "process", 1)
	}
	m.greens = slices.Concat(create(m.Green, cheapest, "green", len(m.blues())), create(m.Green, cluster.KindContainer, "only-green", 1))
	t.Together(
		func() { m.Blue.Active(ctx, m.blues()) },
		func() { m.Green.Active(ctx, m.greens) })
	return m
}

// blues are in the order of their addresses.
func (m *Mixed) blues() []api.Instance { return slices.Concat(m.VMs, m.Containers, m.Processes) }

func (m *Mixed) onlyGreen() api.Instance { return m.greens[len(m.greens)-1] }

func pings(what string, target any) bat.Step {
	return bat.Works(fmt.Sprintf("%s answers at %v", what, target), fmt.Sprint("ping -c 1 -W 2 ", target))
}

// CheckContainersAndProcesses checks that they reach each other, and nothing of Green.
func (m *Mixed) CheckContainersAndProcesses(ctx context.Context) {
	for i, blue := range m.blues() {
		if green := m.greens[i]; blue.Addresses[0] != green.Addresses[0] || blue.Addresses[1] == green.Addresses[1] {
			m.t.Errorf("%s has %v and %s has %v, expected the same IPv4 address and different IPv6 addresses", blue.Name, blue.Addresses, green.Name, green.Addresses)
		}
	}
	only, neighbour := m.onlyGreen(), m.Containers[1]
	var common []bat.Step
	for _, other := range slices.Concat(m.Containers, m.Processes) {
		common = append(common, pings(other.Name, other.Addresses[0]), pings(other.Name, other.Addresses[1]), pings(other.Name, other.Name))
	}
	for _, foreign := range only.Addresses {
		common = append(common, bat.Refused("the other tenant does not answer at "+foreign.String(), "ping -c 1 -W 1 "+foreign.String()))
	}
	tasks := []func(){
		// Otherwise the silence in the other network would prove nothing.
		func() {
			m.Green.Inside(ctx, m.greens[0], pings(only.Name, only.Addresses[0]), pings(only.Name, only.Addresses[1]))
		},
		func() {
			m.Blue.Inside(ctx, m.Containers[0], slices.Concat(common, []bat.Step{
				bat.Works("the CNCI has the neighbour's A record", fmt.Sprintf(`resolves %s "$gateway" %s`, neighbour.Name, neighbour.Addresses[0])),
				bat.Works("the CNCI has the neighbour's AAAA record", fmt.Sprintf(`resolves %s "$gateway" %s`, neighbour.Name, neighbour.Addresses[1])),
				bat.Refused("the CNCI does not know the other tenant's name", fmt.Sprintf(`nslookup %s "$gateway"`, only.Name)),
				bat.Refused("the other tenant does not answer ARP", `arping -c 1 -w 1 -I "$link" `+address(only)),
			})...)
		},
	}
	for _, process := range m.Processes {
		tasks = append(tasks, func() {
			m.Blue.Inside(ctx, process, append(slices.Clone(common), bat.Step{Name: "it is not root", Script: `[ "$(id -u)" != 0 ]`})...)
		})
	}
	m.t.Together(tasks...)
}

// CheckVMs waits until the VMs have booted, and checks that the other kinds reach them. On the
// cluster's own machine it logs in, to the first also by an external IP, and checks what they
// reach.
func (m *Mixed) CheckVMs(ctx context.Context) {
	if len(m.VMs) == 0 {
		return
	}
	m.awaitBoot(ctx)
	var tasks []func()
	for _, process := range m.Processes {
		tasks = append(tasks, func() {
			m.Blue.Inside(ctx, process, pings("a VM", address(m.VMs[0])), pings("a VM", address(m.VMs[1])))
		})
	}
	if !m.t.Cluster.Local(ctx) {
		m.t.NotCheckedf("logins, because the cluster is not on this machine")
		m.t.Together(tasks...)
		return
	}
	for i, vm := range m.VMs {
		m.logins = append(m.logins, []string{m.Blue.SSH(ctx, vm)})
		tasks = append(tasks, func() { m.checkFromVM(ctx, i) })
	}
	if pool := m.t.FreePool(ctx, netip.Addr.Is4); pool != "" {
		place := netip.AddrPortFrom(m.Blue.Lend(ctx, pool, m.VMs[0]).Address, 22).String()
		m.logins[0] = append(m.logins[0], place)
		tasks = append(tasks, func() { m.t.Login(ctx, m.key, place, m.VMs[0]) })
	} else {
		m.t.NotCheckedf("a login through an external IP, because none is available")
	}
	m.t.Together(tasks...)
}

// awaitBoot waits until the SSH server of each VM greets a container.
func (m *Mixed) awaitBoot(ctx context.Context) {
	script := fmt.Sprintf(`for vm in %s %s; do
	until ping -c 1 -W 1 $vm >/dev/null && nc -w 1 $vm 22 </dev/null | grep -q SSH; do
		[ $((tries += 1)) -lt 20 ] || exit 1
		sleep 0.1
	done
done`, address(m.VMs[0]), address(m.VMs[1]))
	m.t.Poll(ctx, m.guest.Boot, "the VMs answer a container (`ciao logs` shows their consoles)", func(ctx context.Context) (bool, string) {
		said, err := m.Blue.Shell(ctx, m.Containers[0], script)
		return err == nil && said.Code == 0, fmt.Sprintf("%+v, %v", said, err)
	})
}

func (m *Mixed) checkFromVM(ctx context.Context, i int) {
	vm, other := m.VMs[i], m.VMs[1-i]
	command := fmt.Sprintf("ping -c 1 -W 5 %s >/dev/null && ping -c 1 -W 5 %s >/dev/null && ! ping -c 1 -W 1 %s >/dev/null && hostname",
		address(other), m.Containers[1].Name, address(m.onlyGreen()))
	m.t.Poll(ctx, bat.LaunchTime, vm.Name+" accepts the key, reaches a VM and a container, and not the other tenant", func(ctx context.Context) (bool, string) {
		hostname, err := m.key.Run(ctx, m.logins[i][0], command)
		// Only a failed connection is tried again.
		if _, exited := errors.AsType[*ssh.ExitError](err); exited {
			m.t.Fatalf("`%s` in %s: %v", command, vm.Name, err)
		}
		return err == nil && hostname == vm.Name, fmt.Sprintf("%q, %v", hostname, err)
	})
}

// Expose attaches an external IP of a family to the first container, and checks that Green reaches
// the web server there. It returns that place, which is invalid if no pool has a free address.
func (m *Mixed) Expose(ctx context.Context, family func(netip.Addr) bool) netip.AddrPort {
	pool := m.t.FreePool(ctx, family)
	if pool == "" {
		m.t.NotCheckedf("external IPs of an address family, because none is available")
		return netip.AddrPort{}
	}
	external := m.Blue.Lend(ctx, pool, m.Containers[0]).Address
	m.exposed = append(m.exposed, external)
	// A new CNCI has to hear of the underlay's IPv6 first.
	m.Green.Inside(ctx, m.onlyGreen(), bat.Step{Name: external.String() + " is reached", Script: fmt.Sprintf("within 40 reaches %s %d", external, webPort)})
	return netip.AddrPortFrom(external, webPort)
}

// CheckCNCI waits until Blue's CNCI serves: DNS and DHCP and, as seen from the cluster's own
// machine, a published port, the external IPs and the logins.
func (m *Mixed) CheckCNCI(ctx context.Context) {
	neighbour := m.Containers[1]
	tasks := []func(){func() {
		m.Blue.Inside(ctx, m.Containers[0],
			bat.Works("the CNCI knows the neighbour's name", fmt.Sprintf(`resolves %s "$gateway" %s`, neighbour.Name, address(neighbour))),
			bat.Step{Name: "DHCP offers the instance's address", Script: "lease() { " + askDHCP + `; }; within 3 lease && [ "$(cat /tmp/lent)" = "$own $gateway" ]`})
	}}
	if m.t.Cluster.Local(ctx) {
		ports := m.Blue.Get(ctx, m.Containers[0].ID).Ports
		if len(ports) != 1 {
			m.t.Fatalf("the web server publishes %v, expected one port", ports)
		}
		for _, external := range m.exposed {
			ports = append(ports, api.PublishedPort{Host: external.String(), Published: webPort})
		}
		for _, port := range ports {
			tasks = append(tasks, func() { answers(ctx, m.t, port) })
		}
	}
	for i, places := range m.logins {
		for _, place := range places {
			tasks = append(tasks, func() { m.t.Login(ctx, m.key, place, m.VMs[i]) })
		}
	}
	m.t.Together(tasks...)
}

// Delete deletes all instances of both tenants and returns them. Each must leave one event, and no
// use of a quota.
func (m *Mixed) Delete(ctx context.Context) []api.Instance {
	empty := func(tenant *bat.Tenant, instances []api.Instance) func() {
		return func() {
			tenant.Delete(ctx, instances...)
			for _, instance := range instances {
				if count := tenant.Reasons(ctx, client.EventFilter{Instance: instance.ID})["Deleted"]; count != 1 {
					m.t.Errorf("%s has %d events Deleted, expected 1", instance.Name, count)
				}
			}
			tenant.ReleaseExternalIPs(ctx)
			tenant.UsesNothing(ctx, "after all was deleted")
		}
	}
	blues, greens := m.Blue.List(ctx), m.Green.List(ctx)
	m.t.Together(empty(m.Blue, blues), empty(m.Green, greens))
	return slices.Concat(blues, greens)
}
