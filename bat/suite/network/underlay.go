package network

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster/config"
)

func underlay(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	one := tenant.Sleepers(ctx, "one")[0]
	targets := targets(ctx, t)
	if len(targets) == 0 {
		t.Skipf("no address on the underlay is known")
	}
	six := targets6(ctx, t)
	var attempts strings.Builder
	var verdicts []bat.Step
	try := func(promise, script string) {
		mark := fmt.Sprintf("/tmp/answered-%d", len(verdicts))
		fmt.Fprintf(&attempts, "( %s ) && : > %s &\n", script, mark)
		verdicts = append(verdicts, bat.Step{Name: promise, Script: "! [ -e " + mark + " ]"})
	}
	each := func(target, traceroute string) {
		try(target+" does not answer ping", "ping -c 2 -W 1 "+target)
		try(target+" does not answer UDP 8890", answersUDP(traceroute, target))
		for _, port := range []int{22, config.SSNTPPort, config.APIPort, config.StorePort} {
			try(fmt.Sprintf("%s port %d cannot be reached", target, port), fmt.Sprintf("reaches %s %d", target, port))
		}
	}
	for _, target := range targets {
		each(target, "traceroute")
	}
	steps := []bat.Step{
		{Name: "the gateway answers", Script: `ping -c 1 -W 2 "$gateway"`},
		{Name: "a neighbour answers UDP 8890, so the check works", Script: answersUDP("traceroute", address(one))},
		{Name: "an open port is reached, so the check works", Script: "httpd -p 8080 -h / && within 5 reaches 127.0.0.1 8080"},
	}
	if len(six) > 0 {
		steps = append(steps,
			bat.Step{Name: "the gateway answers over IPv6", Script: "ping -c 1 -W 2 " + gateway6(ctx, t, tenant)},
			bat.Step{Name: "a neighbour answers UDP 8890 over IPv6", Script: answersUDP("traceroute6", one.Addresses[1].String())})
	}
	for _, target := range six {
		each(target, "traceroute6")
	}
	steps = append(steps,
		bat.Step{Name: "a marker file can be created", Script: "mkdir -p /tmp && : > /tmp/mark && [ -e /tmp/mark ]"},
		bat.Step{Name: "all targets are tried in parallel", Script: attempts.String() + "wait"})
	prober := t.Cluster.Container("prober", "")
	prober.Requirements.MemoryMiB = 64 // for all that are tried at the same time
	tenant.ProbeIn(ctx, prober, append(steps, verdicts...)...)
}

// answersUDP sends to UDP 8890, the port of the cluster's tunnels, and wants to be told that nobody
// listens there.
func answersUDP(traceroute, target string) string {
	return fmt.Sprintf("%s -n -q 1 -w 1 -m 3 -p 8890 %s 2>/dev/null | tail -n +2 | grep -qF %s", traceroute, target, target)
}

// maxTargets keeps the probe's time within bounds on a large cluster.
const maxTargets = 4

// targets are addresses on the underlay: some nodes', some CNCIs', and the controller's if it is
// there too.
func targets(ctx context.Context, t *bat.T) []string {
	var found []netip.Addr
	for _, node := range t.Nodes(ctx, "") {
		found = append(found, node.Underlay...)
	}
	found = found[:min(len(found), maxTargets/2)]
	cncis, err := t.Cluster.Operator.CNCIs(ctx)
	t.Need(err, "list CNCIs")
	for _, cnci := range cncis {
		if underlay, err := netip.ParseAddr(cnci.Underlay); err == nil && t.Cluster.Owns(cnci.Tenant) && len(found) < maxTargets {
			found = append(found, underlay)
		}
	}
	var texts []string
	for _, one := range found {
		texts = append(texts, one.String())
	}
	controller, err := netip.ParseAddr(t.Cluster.Host())
	if err == nil && len(found) > 0 {
		if near, err := found[0].Prefix(24); err == nil && near.Contains(controller) {
			texts = append(texts, controller.String())
		}
	}
	return texts
}
