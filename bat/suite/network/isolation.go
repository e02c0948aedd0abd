package network

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Isolation lists the tests of what tenants' networks must keep apart.
func Isolation() bat.Suite {
	return bat.Suite{Name: "isolation", Summary: "isolation of tenants from each other and from the cluster's machines", Tests: []bat.Test{
		{
			Name:        "Addresses",
			Summary:     "Tenants with the same address range cannot reach each other's instances of any kind.",
			Description: "One tenant looks for another's address by ping and ARP, and for its name, and counts the replies for an address that both use. An instance of each kind pings the other tenant's instances over IPv4 and, except for VMs, IPv6.",
			Expected:    "The other tenant never answers, and the shared address has one host. Within their own tenant all these addresses answer.",
			Timeout:     4 * time.Minute, // two virtual machines boot, one after the other
			StartsVMs:   true,
			Run:         isolatedAddresses,
		},
		{
			Name:        "IPv6",
			Summary:     "A tenant's IPv6 addresses are unreachable from other tenants.",
			Description: "A container pings another tenant's instance and gateway, resolves its name, and pings the all-nodes address.",
			Expected:    "Only the container's own tenant answers. The other address answers within its own tenant.",
			Run:         isolatedIPv6,
		},
		{
			Name:        "Broadcast",
			Summary:     "A broadcast stays in its tenant's network.",
			Description: "A container in each tenant listens for broadcasts, and one tenant sends some.",
			Expected:    "Only the sender's tenant receives them.",
			Run:         isolatedBroadcast,
		},
		{
			Name:        "Underlay",
			Summary:     "Instances cannot reach the cluster's own machines and services.",
			Description: "From an instance, tries ping, SSH, SSNTP, the API and UDP 8890 at underlay addresses of nodes, of this run's CNCIs and of the controller. On the cluster's own machine, also over IPv6.",
			Expected:    "Nothing answers, although the gateway and a neighbour do.",
			Run:         underlay,
		},
	}}
}

func isolatedAddresses(ctx context.Context, t *bat.T) {
	blue, green := t.Tenant(ctx), t.Tenant(ctx)
	var shared api.Instance
	var there []api.Instance
	t.Together(
		func() { shared = blue.Sleepers(ctx, "shared")[0] },
		// Addresses are given out in order: those of the last ones are nobody's in the other
		// network.
		func() {
			there = append(green.ManySleepers(ctx, "only-green", crowd)[crowd-1:], others(ctx, t, green)...)
		})
	if blue.CNCI(ctx).Prefix != green.CNCI(ctx).Prefix {
		t.Logf("the tenants have different ranges, so the check of the shared address is weaker")
	}
	last := there[0]
	foreign := addresses(there)
	answers := []bat.Step{
		{Name: "in its own network the address answers", Script: "ping -c 1 -W 2 " + address(last)},
		{Name: "the address answers ARP in its own network", Script: fmt.Sprintf(`arping -b -c 3 -w 4 -I "$link" %s | grep -q 'reply from'`, address(last))},
	}
	for _, one := range foreign {
		answers = append(answers, bat.Step{Name: one + " answers there", Script: "within 40 ping -c 1 -W 1 " + one})
	}
	green.Probe(ctx, answers...)
	list := strings.Join(foreign, " ")
	var probes []func()
	for _, kind := range kinds(ctx, t) {
		steps := []bat.Step{
			{Name: "its own neighbour answers a " + string(kind), Script: "within 30 ping -c 1 -W 2 " + address(shared)},
			{Name: "the other tenant does not answer a " + string(kind), Script: "pings=; for a in " + list + `; do ping -c 2 -W 2 "$a" >/dev/null 2>&1 & pings="$pings $!"; done
for p in $pings; do wait "$p" && exit 1; done; true`},
			{Name: "its own neighbour answers a " + string(kind) + " still", Script: "ping -c 1 -W 2 " + address(shared)},
		}
		// which has busybox's arping, and a resolver that is known
		if kind == cluster.KindContainer {
			steps = append(steps,
				bat.Step{Name: "the other tenant does not answer ARP", Script: fmt.Sprintf(`! arping -b -c 3 -w 4 -I "$link" %s | grep -q 'reply from'`, address(last))},
				bat.Step{Name: "one host answers for an address that both use", Script: fmt.Sprintf(`[ "$(arping -b -c 2 -w 4 -I "$link" %s | grep -c 'reply from')" -le 2 ]`, address(shared))},
				bat.Step{Name: "the other tenant's name is not known here", Script: domain + fmt.Sprintf(`! resolves %s.$domain "$gateway" %s`, last.Name, address(last))})
		}
		probes = append(probes, func() { blue.ProbeIn(ctx, t.Cluster.SleeperOf(kind, "probe-"+string(kind)), steps...) })
	}
	t.Together(probes...)
}

// crowd is how many containers the other tenant has: more than there are instances in the network
// that looks for the last of them.
const crowd = 6

// kinds are those of instances that the nodes run, containers among them.
func kinds(ctx context.Context, t *bat.T) []cluster.Kind {
	return slices.DeleteFunc(t.Kinds(ctx), func(k cluster.Kind) bool { return k == cluster.KindCNCI })
}

// others starts an instance that waits of each kind beside containers that the nodes run.
func others(ctx context.Context, t *bat.T, tenant *bat.Tenant) []api.Instance {
	var created []api.Instance
	for _, kind := range kinds(ctx, t) {
		if kind != cluster.KindContainer {
			tenant.Workload(ctx, t.Cluster.SleeperOf(kind, "sleeper-"+string(kind)))
			created = append(created, tenant.Create(ctx, api.CreateInstances{Workload: "sleeper-" + string(kind), Name: "only-" + string(kind)})...)
		}
	}
	return tenant.Active(ctx, created)
}

// addresses are those that instances have, but by IPv6 of machines, for their guest has it only if
// it hears of its prefix in time.
func addresses(instances []api.Instance) (all []string) {
	for _, instance := range instances {
		for _, one := range instance.Addresses {
			if one.Is4() || instance.Kind != cluster.KindVM {
				all = append(all, one.String())
			}
		}
	}
	return all
}

func isolatedIPv6(ctx context.Context, t *bat.T) {
	blue, green := t.Tenant(ctx), t.Tenant(ctx)
	own := blue.Sleepers(ctx, "own")[0].Addresses[1].String()
	foreign := green.Sleepers(ctx, "foreign")[0].Addresses[1].String()
	blue.Probe(ctx,
		bat.Step{Name: "an address of the other tenant does not answer", Script: "! ping -c 2 -W 2 " + foreign},
		bat.Step{Name: "the other tenant's gateway does not answer", Script: "! ping -c 2 -W 2 " + gateway6(ctx, t, green)},
		bat.Step{Name: "the other tenant's name does not resolve", Script: domain + `! resolves foreign.$domain "$gateway" ` + foreign},
		bat.Step{Name: "its own neighbour answers", Script: "ping -c 1 -W 2 " + own},
		bat.Step{Name: "only its own tenant answers the all-nodes address", Script: `! ping -c 3 -W 2 "ff02::1%$link" | grep -F ` + foreign})
	green.Probe(ctx, bat.Step{Name: "in its own network the address answers", Script: "ping -c 1 -W 2 " + foreign})
}

func isolatedBroadcast(ctx context.Context, t *bat.T) {
	blue, green := t.Tenant(ctx), t.Tenant(ctx)
	var ears []api.Instance
	for _, tenant := range []*bat.Tenant{blue, green} {
		ears = append(ears, tenant.Launch(ctx, listener(t), ""))
	}
	green.Probe(ctx, bat.Step{Name: "a broadcast is sent and the CNCI hears it", Script: askDHCP})
	inside := green.Await(ctx, ears[1:], bat.SettleTime, bat.In(cluster.Exited))[0]
	if inside.ExitCode == nil || *inside.ExitCode != heard {
		t.Fatalf("the listener of the sender's own network ended with %v (%s), so the test proves nothing", inside.ExitCode, inside.Reason)
	}
	// the other listener looks every second
	blue.Probe(ctx, bat.Step{Name: "time passes", Script: "sleep 4"})
	if other := blue.Get(ctx, ears[0].ID); other.State != cluster.Active {
		t.Errorf("the listener of the other network is %s with exit code %v: it heard the broadcast", other.State, other.ExitCode)
	}
}
