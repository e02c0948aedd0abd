// Package securitygroups tests the rules within a tenant's network.
package securitygroups

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Suite lists the tests.
func Suite() bat.Suite {
	kind := func(name string, kind cluster.Kind, limit time.Duration) bat.Test {
		return bat.Test{
			Name:    name,
			Summary: fmt.Sprintf("Rules apply to an instance of kind %s from its first packet.", kind),
			Description: "A server admits only the group app, which may reach only that server. A new member of app at once connects to an open container, " +
				"and then to the server. The container tries the server, too.",
			Expected: "Only the member reaches the server, directly by IPv4 and IPv6, and through the service's address. It never reaches the container.",
			Kind:     kind,
			Timeout:  limit,
			Run:      enforced,
		}
	}
	return bat.Suite{Name: "security-groups", Summary: "who may connect to whom within a tenant", Tests: []bat.Test{
		kind("Container", cluster.KindContainer, 0),
		kind("Process", cluster.KindProcess, 0),
		kind("VM", cluster.KindVM, 2*bat.EndTime),
		{
			Name:        "Edit",
			Summary:     "Changed rules apply without a restart, and the explanation agrees with the packets.",
			Description: "A client's group has `outbound: none`. It gets a rule for a server, and loses it again.",
			Expected: "The client reaches the server exactly while the explanation allows it, and always answers. " +
				"Without a rule for the outside, it resolves only its subnet's names.",
			Run: edit,
		},
	}}
}

var webPort = cluster.PortRange{First: bat.WebPort, Last: bat.WebPort}

func allow(rule cluster.Rule) cluster.Rules { return cluster.Rules{Allow: []cluster.Rule{rule}} }

func put(ctx context.Context, t *bat.T, tenant *bat.Tenant, name string, rules api.PutSecurityGroup) {
	_, err := tenant.API.PutSecurityGroup(ctx, name, rules)
	t.Need(err, "put security group %s", name)
}

// server is a web server that is a service of one instance.
type server struct {
	api.Instance
	ways []netip.Addr // the instance's addresses, and the service's
}

func serve(ctx context.Context, t *bat.T, tenant *bat.Tenant, kind cluster.Kind, name string, groups ...string) server {
	workload := t.Cluster.WebServer(kind, name, name)
	workload.SecurityGroups = groups
	service := tenant.Serve(ctx, workload, api.PutService{})
	instance := tenant.InstanceOf(ctx, name)
	return server{instance, append(instance.Addresses, service.Address)}
}

func fetch(address netip.Addr) string {
	return fmt.Sprintf("timeout 2 busybox wget -Y off -qO- http://%s/", netip.AddrPortFrom(address, bat.WebPort))
}

// steps makes a check, such as [bat.Works], for each of the server's addresses.
func (s server) steps(check func(name, command string) bat.Step, outcome string) (steps []bat.Step) {
	for _, address := range s.ways {
		steps = append(steps, check(fmt.Sprintf("%s %s at %s", s.Name, outcome, address), fetch(address)))
	}
	return steps
}

func (s server) reached() []bat.Step { return s.steps(bat.Works, "answers") }
func (s server) refused() []bat.Step { return s.steps(bat.Refused, "does not answer") }

// refusedSoon is refused for a rule that was just removed.
func (s server) refusedSoon() []bat.Step {
	return s.steps(func(name, command string) bat.Step { return bat.Works(name, "refused "+command) }, "stops answering")
}

func enforced(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	put(ctx, t, tenant, "app", api.PutSecurityGroup{Outbound: allow(cluster.Rule{To: "db", Port: webPort})})
	put(ctx, t, tenant, "db", api.PutSecurityGroup{Inbound: allow(cluster.Rule{From: "app", Port: webPort})})
	var db, open server
	t.Together(
		func() { db = serve(ctx, t, tenant, t.Kind, "db", "db") },
		func() { open = serve(ctx, t, tenant, cluster.KindContainer, "open") })

	member := t.Cluster.WithBusybox(t.Sleeper("member"))
	member.SecurityGroups = []string{"app"}
	t.Together(
		func() { tenant.ProbeIn(ctx, member, append(open.refused(), db.reached()...)...) },
		func() { tenant.Inside(ctx, open.Instance, append(db.refused(), open.reached()...)...) })
}

func edit(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	none := api.PutSecurityGroup{Outbound: cluster.Rules{None: true}}
	put(ctx, t, tenant, "client", none)
	var client, web server
	t.Together(
		func() { client = serve(ctx, t, tenant, t.Kind, "client", "client") },
		func() { web = serve(ctx, t, tenant, t.Kind, "web") })
	explains := func(allowed bool) {
		explanation, err := tenant.API.ExplainConnection(ctx, "client", "web", "", strconv.Itoa(bat.WebPort))
		t.Need(err, "explain the connection")
		if explanation.Allowed != allowed {
			t.Errorf("the explanation is %+v, expected allowed: %t", explanation, allowed)
		}
	}

	explains(false)
	tenant.Inside(ctx, web.Instance, client.reached()...)
	tenant.Inside(ctx, client.Instance, append(web.refused(),
		bat.Works("a name of the subnet resolves", fmt.Sprintf(`resolves %s "$gateway" %s`, web.Name, web.Addresses[0])),
		bat.Step{Name: "an outside name does not exist", Script: `denied() { nslookup outside.test "$gateway" 2>&1 | grep -q NXDOMAIN; }; within 10 denied`})...)

	put(ctx, t, tenant, "client", api.PutSecurityGroup{Outbound: allow(cluster.Rule{To: cluster.PeerSubnet, Port: webPort})})
	explains(true)
	tenant.Inside(ctx, client.Instance, web.reached()...)

	put(ctx, t, tenant, "client", none)
	explains(false)
	tenant.Inside(ctx, client.Instance, web.refusedSoon()...)
	if now := tenant.InstanceOf(ctx, "client"); now.ID != client.ID || now.Generation != client.Generation {
		t.Errorf("the edits have restarted %s", client.Name)
	}
}
