// Package nodes tests evacuation, failure and return of nodes. It powers off and disconnects only
// nodes of singlevm.
package nodes

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Time limits: a silent node is missing after its heartbeats have failed to come, and its instances
// after the grace time.
const (
	testTime    = 5 * time.Minute
	missingTime = 90 * time.Second
	moveTime    = time.Minute
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "nodes", Summary: "evacuation, failure and return of nodes", Alone: true, Tests: []bat.Test{
		{
			Name:        "Straight",
			Summary:     "Instances on different nodes reach each other.",
			Description: "Starts an instance on each of two nodes, and pings by address, by name and with full-size packets.",
			Expected:    "Every ping is answered.",
			Run:         straight,
		},
		{
			Name:        "Policies",
			Summary:     "A workload's own placement policy chooses its nodes.",
			Description: "Creates instances of two round-robin workloads alternately, then of one workload each with pack and e-pvm.",
			Expected:    "Each round-robin workload alternates between nodes, the packed instances share a node, and every explanation names the policy.",
			Run:         policies,
		},
		{
			Name:        "Evacuate",
			Summary:     "Evacuation empties a node, which takes no instances until it is uncordoned.",
			Description: "Starts four instances, stops one, and evacuates the first one's node. Creates more, starts the stopped one, and uncordons the node.",
			Expected:    "The node is empty and in maintenance. The instances run elsewhere with the same identity. The uncordoned node is ready.",
			Timeout:     testTime,
			Disruptive:  "evacuates a node",
			Run:         evacuate,
		},
		{
			Name:        "Together",
			Summary:     "A `together` group stays on one node, and moves as a whole.",
			Description: "Creates three instances with requirements.together and one more later, and evacuates their node.",
			Expected:    "They share a node before and after the move, and are never recorded on two nodes.",
			Timeout:     testTime,
			Disruptive:  "evacuates a node",
			Run:         together,
		},
		{
			Name:        "StartFirst",
			Summary:     "A start-first service keeps answering during an evacuation.",
			Description: "A client polls a web server with drain: start-first, and its replacement's address, ten times a second while the server's node is evacuated.",
			Expected:    "One of the two addresses always answers. The server is replaced on another node, and its quota is released.",
			Timeout:     testTime,
			Disruptive:  "evacuates a node",
			Run:         startFirst,
		},
		{
			Name:        "CNCIMoves",
			Summary:     "A CNCI leaves an evacuated node with its DNS names, ports and external IPs.",
			Description: "Starts an instance pinned to a node, with a published port and an external IP of each family, and evacuates its CNCI's node.",
			Expected:    "The CNCI is active on another node and resolves the name. The external IPs work again, and the port is shown at the new address. The instance is not restarted, and there is no error event.",
			Timeout:     testTime,
			Disruptive:  "evacuates a node",
			Run:         cnciMoves,
		},
		{
			Name:        "Stays",
			Summary:     "An instance that fits no other node stays on an evacuated node, and the command says why.",
			Description: "Evacuates a node with an instance that requires it.",
			Expected:    "It keeps running. With --wait the command names it and the reason, and exits with code 4. New instances go elsewhere.",
			Timeout:     testTime,
			Disruptive:  "evacuates a node",
			Run:         stays,
		},
		{
			Name:        "Refusals",
			Summary:     "Invalid node operations are refused with a remedy.",
			Description: "Tries to evacuate, uncordon and delete an unknown node, and to mark a connected node as lost or delete it.",
			Expected:    "Exit code 3 for the unknown node and 4 for the connected one. Nothing changes.",
			Disruptive:  "tries to delete a node",
			Run:         refusals,
		},
		{
			Name:        "Partition",
			Summary:     "Instances on an unreachable node are missing, and active again when it returns, without a second start.",
			Description: "Starts an instance, disconnects its node with singlevm, waits until both are missing, and reconnects it.",
			Expected:    "Afterwards the instance is active on the same node, in the same generation.",
			Timeout:     testTime,
			Disruptive:  "disconnects a node",
			Run:         partition,
		},
		{
			Name:        "Lost",
			Summary:     "Instances of a lost node start elsewhere, and their old copies are removed if it returns.",
			Description: "Starts instances and powers off one of their nodes with singlevm, preferably the CNCI's. Marks it as lost, then powers it on and uncordons it.",
			Expected:    "Each instance runs exactly once on another node with the same identity, and the CNCI resolves their names.",
			Timeout:     testTime,
			Disruptive:  "marks a node as lost",
			Run:         lost,
		},
		{
			Name:        "LostGroups",
			Summary:     "`together` and `spread` groups hold when a node is lost, and each instance has one copy when it returns.",
			Description: "Starts a `together` group and a group spread over all nodes. Disconnects the first group's node and marks it as lost, deletes a spread instance elsewhere, and reconnects the node. Watches both groups throughout.",
			Expected:    "The first group moves as a whole. The displaced spread instance waits with a reason, then takes the freed node. Neither constraint is ever violated, and the returning node's copies are stopped.",
			Timeout:     testTime,
			Disruptive:  "marks a node as lost",
			Run:         lostGroups,
		},
	}}
}

// pinned starts an instance that waits on a node.
func pinned(ctx context.Context, t *bat.T, tenant *bat.Tenant, node api.Node, name string) api.Instance {
	workload := t.Cluster.Sleeper(name)
	workload.Requirements.Node = node.ID
	return tenant.Launch(ctx, workload, name)
}

func straight(ctx context.Context, t *bat.T) {
	usable := t.NeedNodes(ctx, 2)
	tenant := t.Tenant(ctx)
	there := pinned(ctx, t, tenant, usable[0], "there")
	prober := t.Cluster.Container("prober", "")
	prober.Requirements.Node = usable[1].ID
	tenant.ProbeIn(ctx, prober,
		bat.Works("its address is reached", "ping -c 1 -W 2 "+there.Addresses[0].String()),
		bat.Works("its name is known", "ping -c 1 -W 2 there"),
		bat.Works("packets of 1,400 bytes arrive", "ping -c 1 -W 2 -s 1372 there"))
}

func evacuate(ctx context.Context, t *bat.T) {
	t.NeedNodes(ctx, 2)
	tenant := t.Tenant(ctx)
	created := tenant.ManySleepers(ctx, "mover", 4)
	tenant.Stop(ctx, created[3])
	leaving := created[0].Node
	t.UncordonAtEnd(leaving)
	t.Ciao(ctx, "", "evacuate", leaving, "--wait").Works(t, "evacuate a node")
	isEmpty(ctx, t, leaving) // --wait has waited for it
	moved(ctx, t, tenant, created[:3], leaving)
	for _, i := range tenant.ManySleepers(ctx, "newcomer", 3) {
		if i.Node == leaving {
			t.Errorf("%s was placed on the evacuated node", i.Name)
		}
	}
	if started := tenant.Start(ctx, created[3]); started.Node == leaving {
		t.Errorf("the instance that had been stopped was started on the evacuated node")
	}
	tenant.Probe(ctx, bat.Works("a moved instance answers by its name", "ping -c 1 -W 2 mover-1"))
	if now, err := t.Cluster.Operator.Node(ctx, leaving); err != nil || now.State != cluster.NodeMaintenance || !now.Evacuated {
		t.Errorf("the evacuated node is %s (%v), expected maintenance", now.State, err)
	}
}

func startFirst(ctx context.Context, t *bat.T) {
	usable := t.NeedNodes(ctx, 2)
	tenant := t.Tenant(ctx)
	server := t.Cluster.Container("server", "mkdir -p /www && echo ciao > /www/file && exec httpd -f -h /www")
	server.Drain, server.StopGrace = cluster.StartFirst, "2s"
	old := tenant.Launch(ctx, server, "server")
	// Addresses are given out in order: the client gets the next, and the replacement the one after
	// that. Names would not do: the node may be that of the CNCI, which moves, too.
	address := old.Addresses[0]
	after := address.Next().Next()
	client := t.Cluster.Container("client", fmt.Sprintf(`ask() { timeout 2 wget -q -O /dev/null "http://$1/file"; }
one=%s; other=%s
n=0; until ask $one; do n=$((n+1)); [ $n -lt 50 ] || exit 2; sleep 0.2; done
n=0; while [ $n -lt 100 ]; do
	ask $one || { ask $other || exit 3; last=$one; one=$other; other=$last; }
	n=$((n+1)); sleep 0.1
done`, address, after))
	for _, node := range usable {
		if node.ID != old.Node {
			client.Requirements.Node = node.ID
		}
	}
	asking := []api.Instance{tenant.Launch(ctx, client, "client")}
	emptied(ctx, t, old.Node)
	t.Until(ctx, moveTime, "the server is replaced", func(ctx context.Context) (bool, string) {
		var names []string
		for _, i := range tenant.List(ctx) {
			names = append(names, i.Name+" "+string(i.State))
		}
		slices.Sort(names)
		return slices.Contains(names, "server-r1 active") && len(names) == 2, strings.Join(names, ", ")
	})
	tenant.Await(ctx, asking, moveTime, bat.In(cluster.Exited))
	if now := tenant.Get(ctx, asking[0].ID); now.ExitCode == nil || *now.ExitCode != 0 {
		t.Errorf("the client ended with %s: neither address answered a request", now.Reason)
	}
	if now := tenant.Get(ctx, "server-r1"); !slices.Contains(now.Addresses, after) {
		t.Errorf("the replacement has %v, and the client asked %s", now.Addresses, after)
	}
	if used := tenant.Usage(ctx)[api.QuotaInstances]; used != 2 {
		t.Errorf("%g instances are used, expected 2", used)
	}
}

func stays(ctx context.Context, t *bat.T) {
	node := t.NeedNodes(ctx, 2)[0]
	tenant := t.Tenant(ctx)
	anchor := pinned(ctx, t, tenant, node, "anchor")
	t.UncordonAtEnd(node.ID)
	t.Ciao(ctx, tenant.ID, "evacuate", node.ID, "--wait").Refuses(t, "evacuate a node with a pinned instance", 4, "anchor of tenant "+tenant.Name+" stays: no other node is suitable")
	if now := tenant.Get(ctx, anchor.ID); now.State != cluster.Active || now.Generation != anchor.Generation {
		t.Errorf("the pinned instance is %s in generation %d, expected active in %d", now.State, now.Generation, anchor.Generation)
	}
	if mover := tenant.ManySleepers(ctx, "mover", 1)[0]; mover.Node == node.ID {
		t.Errorf("an instance was placed on the evacuated node")
	}
}

// emptied evacuates a node, which takes instances again when the test ends.
func emptied(ctx context.Context, t *bat.T, node string) {
	t.UncordonAtEnd(node)
	t.Evacuate(ctx, node, false)
}

// empty waits until nothing is recorded on a node, CNCIs included.
func empty(ctx context.Context, t *bat.T, node string) {
	t.Until(ctx, moveTime, "the node is empty", func(ctx context.Context) (bool, string) {
		now, err := t.Cluster.Operator.Node(ctx, node)
		if err != nil {
			return false, err.Error()
		}
		return now.Instances == 0 && now.MemoryMiBAllocated == 0, fmt.Sprintf("%d instances, %d MiB", now.Instances, now.MemoryMiBAllocated)
	})
}

// isEmpty wants nothing to be recorded on a node now.
func isEmpty(ctx context.Context, t *bat.T, node string) {
	now, err := t.Cluster.Operator.Node(ctx, node)
	t.Need(err, "show node %s", node)
	if now.Instances != 0 || now.MemoryMiBAllocated != 0 {
		t.Errorf("ciao evacuate --wait has ended, and %d instances and %d MiB are recorded on node %s", now.Instances, now.MemoryMiBAllocated, node)
	}
}

// moved waits until instances are active elsewhere, and compares what they must keep.
func moved(ctx context.Context, t *bat.T, tenant *bat.Tenant, before []api.Instance, left string) {
	tenant.Await(ctx, before, moveTime, func(i api.Instance, gone bool) (bool, error) {
		if i.Node == left {
			return false, nil
		}
		return client.Active(i, gone)
	})
	for _, then := range before {
		now := tenant.Get(ctx, then.ID)
		if now.Name != then.Name || now.MAC != then.MAC || !slices.Equal(now.Addresses, then.Addresses) {
			t.Errorf("%s with %s %v became %s with %s %v", then.Name, then.MAC, then.Addresses, now.Name, now.MAC, now.Addresses)
		}
	}
}

func refusals(ctx context.Context, t *bat.T) {
	node := t.NeedNodes(ctx, 1)[0]
	tenant := t.Tenant(ctx)
	t.Ciao(ctx, tenant.ID, "evacuate", "nobody").Refuses(t, "evacuate of an unknown node", 3, "nobody")
	t.Ciao(ctx, tenant.ID, "uncordon", "nobody").Refuses(t, "uncordon of an unknown node", 3, "nobody")
	t.Ciao(ctx, tenant.ID, "delete", "node", "nobody").Refuses(t, "delete of an unknown node", 3, "nobody")
	t.Ciao(ctx, tenant.ID, "evacuate", "--lost", node.ID).Refuses(t, "a connected node is not lost", 4, "without --lost")
	t.Ciao(ctx, tenant.ID, "delete", "node", node.ID).Refuses(t, "a connected node is not deleted", 4, "evacuate")
	t.Ciao(ctx, tenant.ID, "evacuate").Refuses(t, "no node is named", 2, "NODE")
	if now, err := t.Cluster.Operator.Node(ctx, node.ID); err != nil || now.State != cluster.NodeReady || now.Evacuated {
		t.Errorf("after all refusals the node is %s, evacuated: %t (%v)", now.State, now.Evacuated, err)
	}
}

// number is what singlevm calls a node.
func number(ctx context.Context, t *bat.T, id string) string {
	said := t.Singlevm(ctx, "node", "list", "-o", "json").Works(t, "singlevm node list")
	var list struct {
		Items []struct {
			Number int
			ID     string
		}
	}
	t.Need(json.Unmarshal([]byte(said.Out), &list), "read what singlevm says of its nodes")
	for _, one := range list.Items {
		if one.ID == id {
			return fmt.Sprint(one.Number)
		}
	}
	t.Skipf("singlevm did not create node %s", id)
	return ""
}

// broken does a fault to a node, which is healed when the test ends, if not before.
func broken(ctx context.Context, t *bat.T, fault, node string) (heal func(context.Context)) {
	heal = func(ctx context.Context) {
		if said := t.Singlevm(ctx, "node", "heal", node); said.Code != 0 && !strings.Contains(said.Err, "no fault to heal") {
			t.Errorf("singlevm node heal %s ended with %d: %s", node, said.Code, said.Err)
		}
	}
	t.Cleanup(heal)
	t.Singlevm(ctx, "node", fault, node).Works(t, "singlevm node "+fault)
	return heal
}

func partition(ctx context.Context, t *bat.T) {
	usable := t.NeedNodes(ctx, 2)
	t.Daemons(ctx) // or the test is skipped
	tenant := t.Tenant(ctx)
	pinned(ctx, t, tenant, usable[0], "anchor") // its CNCI has been placed when the node is cut off
	there := pinned(ctx, t, tenant, usable[1], "there")
	heal := broken(ctx, t, "partition", number(ctx, t, usable[1].ID))
	t.NodeIn(ctx, usable[1].ID, cluster.NodeMissing, missingTime)
	tenant.Await(ctx, []api.Instance{there}, missingTime, bat.In(cluster.Missing))
	heal(ctx)
	t.NodeIn(ctx, usable[1].ID, cluster.NodeReady, missingTime)
	now := tenant.Active(ctx, []api.Instance{there})[0]
	if now.Generation != there.Generation || now.Node != there.Node {
		t.Errorf("it was generation %d on %s and is generation %d on %s", there.Generation, there.Node, now.Generation, now.Node)
	}
	// the node may be the CNCI's, which is about to take over from its stand-in
	tenant.Probe(ctx, bat.Step{Name: "it answers", Script: "within 20 ping -c 1 -W 2 there"})
}

func lost(ctx context.Context, t *bat.T) {
	t.NeedNodes(ctx, 2)
	t.Daemons(ctx) // or the test is skipped
	tenant := t.Tenant(ctx)
	created := tenant.ManySleepers(ctx, "survivor", 3)
	left := created[0].Node
	if home := tenant.CNCI(ctx).Node; slices.ContainsFunc(created, func(i api.Instance) bool { return i.Node == home }) {
		left = home
	}
	t.UncordonAtEnd(left)
	heal := broken(ctx, t, "stop", number(ctx, t, left))
	t.NodeIn(ctx, left, cluster.NodeMissing, missingTime)
	t.Ciao(ctx, tenant.ID, "evacuate", left).Refuses(t, "evacuate a missing node without --lost", 4, "--lost")
	t.Ciao(ctx, "", "evacuate", "--lost", left, "--wait").Works(t, "evacuate a lost node")
	isEmpty(ctx, t, left) // as far as is recorded
	moved(ctx, t, tenant, created, left)
	heal(ctx)
	t.NodeIn(ctx, left, cluster.NodeMaintenance, missingTime)
	empty(ctx, t, left)
	for _, then := range created {
		if now := tenant.Get(ctx, then.ID); now.State != cluster.Active || now.Node == left {
			t.Errorf("after the node's return %s is %s on %s", now.Name, now.State, now.Node)
		}
	}
	if now := tenant.CNCI(ctx); now.State != cluster.Active || now.Node == left {
		t.Errorf("after the node's return the CNCI is %s on %s", now.State, now.Node)
	}
	tenant.Probe(ctx,
		bat.Works("a survivor answers by its name", "ping -c 1 -W 2 survivor-1"),
		bat.Works("the CNCI knows its name", `resolves survivor-1 "$gateway" `+created[0].Addresses[0].String()))
}
