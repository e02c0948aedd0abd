// Package network judges tenants' networks from inside: by containers that ping, ask for names and
// addresses, and try what they must not be able to do.
package network

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "network", Summary: "tenants' networks, seen from inside", Tests: []bat.Test{
		{
			Name:        "Neighbours",
			Summary:     "A tenant's instances reach each other, from their first instruction on.",
			Description: "A container looks at its link, address and route, and pings its gateway and its neighbour by address as its first actions; then by name, and asks for the neighbour's MAC.",
			Expected:    "One link with the listed address; both answer at once; the name answers; the MAC is the listed one.",
			Run:         neighbours,
		},
		{
			Name:        "Kinds",
			Summary:     "Containers, processes and VMs of a tenant share one network, and no other tenant's.",
			Description: "Starts two containers, a process and two VMs, and more instances of a second tenant. Each kind pings the others and an address that only the second tenant uses. Attaches external IPs. On the cluster's own machine, logs in to the VMs and connects to a published port. Deletes all.",
			Expected:    "The tenants have the same IPv4 addresses and different IPv6 addresses; only a tenant's own instances answer it; the process is not root; ports, external IPs and logins lead to their instances; each instance leaves one event Deleted, and nothing counts towards a quota.",
			Timeout:     6 * time.Minute,
			Kind:        cluster.KindVM,
			Run:         everyKind,
		},
		{
			Name:        "IPv6",
			Summary:     "A tenant's instances reach each other by IPv6, from their first instruction on, and have names for it.",
			Description: "A container looks at its IPv6 address and route, and pings its gateway and its neighbour as its first actions, with a packet in fragments, too; asks the gateway for the neighbour's AAAA record, for the name of its address, and over IPv6.",
			Expected:    "One address beside the link's own; both answer at once; names and addresses are the listed ones.",
			Run:         ipv6,
		},
		{
			Name:        "Names",
			Summary:     "The CNCI itself answers for the names of the tenant's instances.",
			Description: "Asks the gateway's DNS, not the engine's, for an instance by its full name, by UDP; for one that was deleted; for one that never was.",
			Expected:    "The listed address; no address; no address.",
			Run:         names,
		},
		{
			Name:        "DHCP",
			Summary:     "The CNCI lends each instance its own address, and nobody else does.",
			Description: "An instance asks for an address by DHCP while a neighbour answers every such request with another address.",
			Expected:    "Its own address and the CNCI as router; the neighbour's answer does not arrive.",
			Run:         dhcp,
		},
		{
			Name:        "Outside",
			Summary:     "Instances reach the outside, behind their CNCI's address.",
			Description: "Connects to --outside HOST:PORT; without it, where the cluster is on this machine, fetches 4 MiB by IPv4 and by IPv6 from a server in a namespace beyond the machine that has no way back to tenants' addresses.",
			Expected:    "Connected; every byte arrives; the server sees the machine's address, where the machine itself does not answer. Where the underlay has no IPv6, nobody comes by that.",
			Run:         reachesOutside,
		},
		{
			Name:        "ExternalIP",
			Summary:     "An instance is reached by an external IP, and only while it has it.",
			Description: "Attaches an address of a pool to a tenant's server, which publishes its port on it, too; another tenant, the tenant itself and, where the cluster is on it, this machine connect to it, and ping it; detaches it.",
			Expected:    "All reach the server by it, and the other tenant not by the address behind it; detached, nobody answers; one event Mapped and one Unmapped.",
			Run:         externalIP,
		},
		{
			Name:        "ExternalIPv6",
			Summary:     "An instance is reached by an external IPv6 address, and only while it has it.",
			Description: "The same with an address of a pool of IPv6 addresses; skipped where there is none.",
			Expected:    "As for IPv4.",
			Run:         externalIPv6,
		},
		{
			Name:        "ExternalIPOfTheDeleted",
			Summary:     "An external IP outlives the instance that it was attached to.",
			Description: "Deletes an instance that has an external IP, and attaches that to another.",
			Expected:    "The tenant has it still, attached to nothing, then mapped to the other.",
			Run:         externalIPOfTheDeleted,
		},
		{
			Name:        "Ports",
			Summary:     "Published ports lead to their instance: those of the CNCI from the underlay, those of an external IP from everywhere.",
			Description: "Starts a process that publishes one port under a chosen and a named number of the CNCI, and under a low one of its external IP; asks for a second such instance; connects from this machine and from another tenant; deletes it and starts the next.",
			Expected:    "All three are shown, and answer; the second instance is refused, exit code 4; the other tenant reaches the external IP alone; the named number leads to the next instance.",
			Kind:        cluster.KindProcess,
			Run:         ports,
		},
		{
			Name:        "IdleCNCI",
			Summary:     "A CNCI without instances goes after its idle time, and another comes with the next instance.",
			Description: "Deletes a tenant's only instance, waits until its CNCI is gone, and creates another instance, which pings its gateway and asks it for its own name.",
			Expected:    "The CNCI is kept for controller.cnci_idle and gone soon after; the next instance has another, which serves it. Skipped where the idle time is not known or longer than a minute.",
			Run:         idleCNCI,
		},
		{
			Name:        "MTU",
			Summary:     "The MTU fits the underlay: full packets and long transfers arrive.",
			Description: "Pings a neighbour and the gateway with the largest packet that fits and with one that must be fragmented, and fetches 8 MiB from a neighbour.",
			Expected:    "All answer; the checksum is right.",
			Run:         mtu,
		},
	}}
}

func address(i api.Instance) string { return i.Addresses[0].String() }

func neighbours(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	one := tenant.Sleepers(ctx, "one")[0]
	gw := tenant.CNCI(ctx).Prefix.Masked().Addr().Next().String() // the first host of the subnet
	tenant.Probe(ctx,
		bat.Step{Name: "there is one link, with one address", Script: `[ "$(ls /sys/class/net | grep -vc '^lo$')" = 1 ] && [ "$(echo "$own" | wc -w)" = 1 ]`},
		bat.Step{Name: "the route goes over the CNCI", Script: `[ "$gateway" = ` + gw + ` ]`},
		bat.Step{Name: "the gateway answers at once", Script: "ping -c 1 -W 2 " + gw},
		bat.Step{Name: "the neighbour answers at once", Script: "ping -c 1 -W 2 " + address(one)},
		bat.Works("the neighbour answers by name", "ping -c 1 -W 2 one"),
		bat.Step{Name: "the neighbour's MAC is the listed one", Script: fmt.Sprintf(`arping -c 2 -w 3 -I "$link" %s | grep -qi '\[%s\]'`, address(one), one.MAC)})
}

// domain is how a shell inside finds the tenant's DNS domain.
const domain = `domain=$(sed -n 's/^search \([^ ]*\).*/\1/p' /etc/resolv.conf); `

func names(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	there := tenant.Sleepers(ctx, "stays", "goes")
	stays, goes := there[0], there[1]
	found := func(i api.Instance) bat.Step {
		return bat.Step{Name: "the CNCI knows " + i.Name, Script: domain + `within 10 resolves ` + i.Name + `.$domain "$gateway" ` + address(i)}
	}
	tenant.Probe(ctx,
		bat.Step{Name: "there is a domain", Script: domain + `[ -n "$domain" ]`},
		found(stays), found(goes),
		bat.Step{Name: "a name that never was is not known", Script: domain + `! nslookup never-was.$domain "$gateway" 2>/dev/null | tail -n +3 | grep -q '^Address'`})
	tenant.Delete(ctx, goes)
	tenant.Probe(ctx,
		found(stays),
		bat.Step{Name: "the deleted name is forgotten", Script: domain + `within 10 refused resolves goes.$domain "$gateway" ` + address(goes)})
}

func dhcp(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	rogue := tenant.Launch(ctx, listener(t), "")
	tenant.Probe(ctx,
		bat.Step{Name: "an address is lent", Script: askDHCP},
		bat.Step{Name: "it is the instance's own, and the CNCI is the router", Script: `[ "$(cat /tmp/lent)" = "$own $gateway" ]`},
		bat.Step{Name: "it is so again", Script: askDHCP + ` && [ "$(cat /tmp/lent)" = "$own $gateway" ]`})
	// it did answer; nobody got that
	tenant.Await(ctx, []api.Instance{rogue}, bat.SettleTime, bat.In(cluster.Exited))
}

// askDHCP has a shell ask for an address; what it was lent is in the file /tmp/lent.
const askDHCP = `printf '#!/bin/sh\n[ "$1" = bound ] && echo "$ip $router" > /tmp/lent\nexit 0\n' > /tmp/script; chmod +x /tmp/script
rm -f /tmp/lent; udhcpc -f -n -q -t 4 -T 3 -i "$link" -s /tmp/script`

// listener is a container that answers DHCP requests with addresses of its own, and ends with the
// code heard when it got one. It is how these tests hear a broadcast with busybox alone.
func listener(t *bat.T) api.CreateWorkload {
	return t.Cluster.Container("listener", `trap 'exit 0' TERM
link=$(ls /sys/class/net | grep -v '^lo$' | head -n 1)
touch /tmp/leases
printf 'start 172.31.255.200\nend 172.31.255.210\ninterface %s\nlease_file /tmp/leases\npidfile /tmp/pid\nremaining no\noption subnet 255.255.255.0\n' "$link" > /tmp/conf
udhcpd -f /tmp/conf > /tmp/log 2>&1 &
while ! grep -q OFFER /tmp/log; do sleep 1 & wait $!; done
exit 7`)
}

// heard is the exit code of a listener that heard something.
const heard = 7
