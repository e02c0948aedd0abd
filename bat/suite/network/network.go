// Package network tests tenant networks and their isolation from inside instances.
package network

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const borrowsAddress = "takes an external IP from the cluster's pools"

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "network", Summary: "tenants' networks, seen from inside", Tests: []bat.Test{
		{
			Name:        "Neighbours",
			Summary:     "A tenant's instances reach each other as soon as they start.",
			Description: "A container checks its interface, address and route, and at once pings its gateway and a neighbour. Then it pings the neighbour by name and looks up its MAC.",
			Expected:    "It has one interface with one address. Both answer the first ping, the name resolves, and the MAC is the listed one.",
			Run:         neighbours,
		},
		{
			Name:        "Kinds",
			Summary:     "A tenant's containers, processes and VMs share one isolated network.",
			Description: "Starts two containers, a process and two VMs, and more instances of a second tenant. Each kind pings the others and an address that only the second tenant uses. Attaches external IPs. On the cluster's own machine, logs in to the VMs and connects to a published port. Deletes all.",
			Expected:    "The tenants have the same IPv4 and different IPv6 addresses, and each reaches only its own instances. The process is not root. Ports, external IPs and logins work. Each instance leaves one Deleted event and no quota usage.",
			Timeout:     6 * time.Minute,
			Kind:        cluster.KindVM,
			Run:         everyKind,
		},
		{
			Name:        "IPv6",
			Summary:     "A tenant's instances reach each other over IPv6 as soon as they start, and have DNS records.",
			Description: "A container checks its IPv6 address and route, and pings its gateway and a neighbour, also with fragments. It queries AAAA and PTR records, also over IPv6.",
			Expected:    "It has one address besides the link-local one. Both answer the first ping, and the records match the listed addresses.",
			Run:         ipv6,
		},
		{
			Name:        "Names",
			Summary:     "The CNCI resolves the names of the tenant's instances.",
			Description: "Queries the gateway's DNS server for an existing, a deleted and an unknown instance.",
			Expected:    "Only the existing one resolves, to its listed address.",
			Run:         names,
		},
		{
			Name:        "DHCP",
			Summary:     "Only the CNCI's DHCP offers reach an instance.",
			Description: "An instance requests an address while a neighbour runs a rogue DHCP server.",
			Expected:    "It gets its own address, with the CNCI as router. The rogue offer does not arrive.",
			Run:         dhcp,
		},
		{
			Name:        "Outside",
			Summary:     "Instances reach the outside through NAT.",
			Description: "Connects to --outside HOST:PORT. Without that flag, on singlevm, fetches 4 MiB over IPv4 and IPv6 from a server in a namespace that has no route to tenants.",
			Expected:    "Every byte arrives. The server sees the host's address, and the host itself does not answer. IPv6 works only if the underlay has it.",
			Run:         reachesOutside,
		},
		{
			Name:        "ExternalIP",
			Summary:     "An instance is reachable at an external IP only while it is attached.",
			Description: "Attaches an external IP to a web server, connects from both tenants and from the cluster's own machine, and detaches it.",
			Expected:    "All reach the external IP, and the other tenant does not reach the private address. After detaching, nothing answers. There is one Mapped and one Unmapped event.",
			Disruptive:  borrowsAddress,
			Run:         externalIP,
		},
		{
			Name:        "ExternalIPv6",
			Summary:     "An instance is reachable at an external IPv6 address only while it is attached.",
			Description: "Like ExternalIP, with an address from an IPv6 pool.",
			Expected:    "As for IPv4.",
			Disruptive:  borrowsAddress,
			Run:         externalIPv6,
		},
		{
			Name:        "ExternalIPOfTheDeleted",
			Summary:     "An external IP outlives its instance.",
			Description: "Deletes an instance that has an external IP, and attaches the address to another.",
			Expected:    "The tenant keeps the address, and it maps to the new instance.",
			Disruptive:  borrowsAddress,
			Run:         externalIPOfTheDeleted,
		},
		{
			Name:        "Ports",
			Summary:     "Ports published on the CNCI are reachable from the underlay, and those on an external IP from anywhere.",
			Description: "Starts a process that publishes a port on an automatic and a fixed CNCI port, and on a low port of its external IP. Requests a second such instance, connects from this machine and another tenant, and replaces the instance.",
			Expected:    "All three ports are shown and answer. The second instance is refused with exit code 4. The other tenant reaches only the external IP. The fixed port leads to the replacement.",
			Kind:        cluster.KindProcess,
			Disruptive:  borrowsAddress,
			Run:         ports,
		},
		{
			Name:        "IdleCNCI",
			Summary:     "An idle CNCI is deleted, and the next instance gets a new one.",
			Description: "Deletes a tenant's only instance, waits until the CNCI is gone, and starts another instance, which uses the gateway and DNS.",
			Expected:    "The CNCI is kept for controller.cnci_idle and deleted soon after. The new one works.",
			Run:         idleCNCI,
		},
		{
			Name:        "MTU",
			Summary:     "Full-size packets and long transfers arrive.",
			Description: "Pings a neighbour and the gateway with the largest packet that fits and with one that must be fragmented, and fetches 8 MiB from a neighbour.",
			Expected:    "All pings are answered, and the checksum matches.",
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
		bat.Step{Name: "the default route is the CNCI", Script: `[ "$gateway" = ` + gw + ` ]`},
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
		bat.Step{Name: "an unknown name does not resolve", Script: domain + `! nslookup never-was.$domain "$gateway" 2>/dev/null | tail -n +3 | grep -q '^Address'`})
	tenant.Delete(ctx, goes)
	tenant.Probe(ctx,
		found(stays),
		bat.Step{Name: "the deleted name no longer resolves", Script: domain + `within 10 refused resolves goes.$domain "$gateway" ` + address(goes)})
}

func dhcp(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	rogue := tenant.Launch(ctx, listener(t), "")
	tenant.Probe(ctx,
		bat.Step{Name: "DHCP gives a lease", Script: askDHCP},
		bat.Step{Name: "it is the instance's own, and the CNCI is the router", Script: `[ "$(cat /tmp/lent)" = "$own $gateway" ]`},
		bat.Step{Name: "a second lease is the same", Script: askDHCP + ` && [ "$(cat /tmp/lent)" = "$own $gateway" ]`})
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
