package bench

import (
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
)

// guarded names a security group, and the workload whose instances are its members.
const guarded = "guarded"

// peersOnly lets the group's members reach only each other.
var peersOnly = api.PutSecurityGroup{
	Inbound:  cluster.Rules{Allow: []cluster.Rule{{From: guarded}}},
	Outbound: cluster.Rules{Allow: []cluster.Rule{{To: guarded}}},
}

// guardedTenant returns a tenant with that group and workload, and one instance outside the group.
func (m *machine) guardedTenant(operator *client.Client, placement cluster.PlacementPolicy) *client.Client {
	c := m.tenant(m.Context(), operator, recipe.Name)
	_, err := c.PutSecurityGroup(m.Context(), guarded, peersOnly)
	require.NoError(m, err)
	member := recipe
	member.Name, member.Visibility, member.SecurityGroups, member.Requirements.Placement = guarded, cluster.Private, []string{guarded}, placement
	_, err = c.CreateWorkload(m.Context(), member)
	require.NoError(m, err)
	return c
}

// BenchmarkSecurityGroupStart compares the start of 50 containers in a security group with that of
// 50 in none. They are timed as in BenchmarkStart50.
func BenchmarkSecurityGroupStart(b *testing.B) {
	m, operator := newCluster(b)
	c := m.guardedTenant(operator, recipe.Requirements.Placement)
	workloads := []string{recipe.Name, guarded}
	var took medians
	for b.Loop() {
		seconds := map[string]float64{}
		for _, workload := range workloads {
			seconds[workload] = starter{b, c, workload}.start(b.Context(), 50)["active-s"]
		}
		slices.Reverse(workloads) // neither is always first
		took.add("with-s", seconds[guarded])
		took.add("without-s", seconds[recipe.Name])
		took.add("x-of-without", seconds[guarded]/seconds[recipe.Name])
	}
	took.report(b)
}

// BenchmarkSecurityGroupEdit times a new rule, from the request until the group's members on three
// nodes answer each other's pings. It compares that with an external IP, as in BenchmarkCNCI.
func BenchmarkSecurityGroupEdit(b *testing.B) {
	ctx := b.Context()
	m, operator := newCluster(b)
	m.run(m.program("singlevm"), "setup", "--nodes", "3")
	c := m.guardedTenant(operator, cluster.PlaceRoundRobin)
	members, err := c.CreateInstances(ctx, api.CreateInstances{Workload: guarded, Count: 3, Name: guarded})
	require.NoError(b, err)
	members, err = c.Wait(ctx, members, client.Active, nil)
	require.NoError(b, err)
	var pids []string
	for i, member := range members {
		if member.Node == members[(i+1)%3].Node {
			b.Fatal("two members are on the same node")
		}
		found, err := newBare(b).engine.ContainerInspect(ctx, container.Name(member.Node, member.ID))
		require.NoError(b, err)
		pids = append(pids, strconv.Itoa(found.State.Pid))
	}
	// ping waits until member i has an answer from the next one
	ping := func(i int, seconds string) error {
		to := members[(i+1)%3].Addresses[0].String()
		said, err := exec.CommandContext(ctx, "nsenter", "-t", pids[i], "-n", "ping", "-n", "-q", "-i", "0.01", "-c", "1", "-w", seconds, to).CombinedOutput()
		if err != nil {
			return fmt.Errorf("ping %s: %w: %s", to, err, said)
		}
		return nil
	}

	var took medians
	for b.Loop() {
		_, err := c.PutSecurityGroup(ctx, guarded, api.PutSecurityGroup{Inbound: cluster.Rules{None: true}, Outbound: peersOnly.Outbound})
		require.NoError(b, err)
		for i := range members {
			m.await("the group refuses pings", func() bool { return ping(i, "1") != nil })
		}
		begun := time.Now()
		_, err = c.PutSecurityGroup(ctx, guarded, peersOnly)
		require.NoError(b, err)
		require.NoError(b, each(3, 3, func(i int) error { return ping(i, "20") }))
		took.add("edit-s", time.Since(begun).Seconds())

		answered, err := timeExternalIP(ctx, c, "keeper")
		require.NoError(b, err)
		took.add("external-ip-ping-s", answered.Seconds())
	}
	took.add("x-of-external-ip", took.of("edit-s")/took.of("external-ip-ping-s"))
	took.report(b)
}
