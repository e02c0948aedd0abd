package install_test

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// TestMachineComesBack takes a cluster through what happens to machines over the years. After each
// fault, the commands of the manual make it whole.
func TestMachineComesBack(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	defer cancel()
	machines := computers(t, 3)
	t.Cleanup(func() { tellFailure(t, machines) })
	first, second, anew := machines[0], machines[1], machines[2]
	first.refuses(ctx, "without a port", "init", "--address", first.address+":8889")
	said := strings.Fields(first.must("init", "--external", "shared"))
	token := said[slices.Index(said, "join")+2]
	first.refuses(ctx, "found by that name", "init", "--name", "other")

	t.Log("the first machine is away, and then a port of it is closed")
	first.losesPower()
	join := []string{"join", first.address, token, "--name", second.name}
	second.refuses(ctx, "that the controller is running", join...)
	first.once(ctx, "init")
	shell(t, "ip -n machine-2 rule add ipproto tcp dport 8888 prohibit")
	second.refuses(ctx, "allow TCP to that port", join...)
	if _, err := os.Stat(second.ClusterFile()); err == nil || second.Joined() {
		t.Error("a join that was refused has written more than a key")
	}
	shell(t, "ip -n machine-2 rule del ipproto tcp dport 8888 prohibit")
	second.once(ctx, join...)
	second.refuses(ctx, "has joined another cluster", "init")
	if log, err := os.ReadFile(filepath.Join(first.Root, "var/lib/ciao/daemons/log/scheduler.log")); err != nil || strings.Contains(string(log), "hello: EOF") {
		t.Errorf("the scheduler warns of a machine that joins: %s%v", log, err)
	}
	had := first.nodes(ctx, cluster.NodeReady, time.Time{})

	t.Log("both were off until all certificates had expired")
	first.losesPower()
	second.losesPower()
	authority, err := install.Authority(first.pki(), "")
	require.NoError(t, err)
	for _, name := range []string{config.SchedulerCertificate, config.ControllerCertificate, config.APICertificate, config.LauncherCertificate} {
		expire(t, authority, first.pki(), name)
	}
	expire(t, authority, second.pki(), config.LauncherCertificate)
	first.once(ctx, "init")
	second.once(ctx, "join", first.address, token) // it remembers its name
	first.hasReady(ctx, had)

	t.Log("the first machine gets another address")
	shell(t, "ip -n machine-1 addr flush dev eth0; ip -n machine-1 addr add 10.77.0.9/24 dev eth0; ip -n machine-1 route add default via 10.77.0.254")
	first.address = "10.77.0.9"
	first.once(ctx, "init", "--address", first.address)
	second.once(ctx, "join", first.address, token)
	first.hasReady(ctx, had)

	t.Log("the second machine is installed anew")
	join = []string{"join", first.address, token, "--name", second.name}
	anew.refuses(ctx, "is connected", append(join, "--replace")...)
	second.losesPower()
	machinetest.Eventually(t, "it is missing", settleLimit, func() bool { return first.nodes(ctx, cluster.NodeMissing, time.Time{})[second.name] != "" })
	anew.refuses(ctx, "--replace", join...)
	anew.must(append(join, "--replace")...)
	second.refuses(ctx, "was replaced", join...)
	second.once(ctx, "leave", "--force")
	anew.leaves(ctx)
	first.leaves(ctx)
}

func (c computer) pki() config.PKI {
	return install.Member{Directory: filepath.Dir(c.ClusterFile())}.PKI()
}

// refuses wants a command to fail, and to say why.
func (c computer) refuses(ctx context.Context, why string, args ...string) {
	c.t.Helper()
	if said, err := c.command(ctx, args...).CombinedOutput(); err == nil || !strings.Contains(string(said), why) {
		c.t.Fatalf("ciao %s on %s: %v, %s; want an error that says %q", strings.Join(args, " "), c.name, err, said, why)
	}
}

// nodes are the ids of the nodes in a state that were heard of since then, by their names.
func (c computer) nodes(ctx context.Context, state cluster.NodeState, since time.Time) map[string]string {
	c.t.Helper()
	how, _ := c.Operator()
	operator, err := client.New(how)
	require.NoError(c.t, err)
	defer operator.Close()
	all, err := operator.Nodes(ctx, "")
	require.NoError(c.t, err)
	ids := map[string]string{}
	for _, node := range all {
		if node.State == state && node.Seen.After(since) {
			ids[node.Hostname] = node.ID
		}
	}
	return ids
}

// hasReady waits until just these nodes are ready.
func (c computer) hasReady(ctx context.Context, ids map[string]string) {
	c.t.Helper()
	now := time.Now() // the store remembers them as ready for a while, whatever they are
	machinetest.Eventually(c.t, "the nodes are those that they were", settleLimit, func() bool { return maps.Equal(ids, c.nodes(ctx, cluster.NodeReady, now)) })
}

// TestMachineLeaveKeepsData: a machine with user data only leaves with --force, whether or not its
// controller answers, and the last one saves the store.
func TestMachineLeaveKeepsData(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	defer cancel()
	machines := computers(t, 2)
	t.Cleanup(func() { tellFailure(t, machines) })
	first, second := machines[0], machines[1]
	said := strings.Fields(first.once(ctx, "init", "--external", "shared"))
	second.once(ctx, "join", first.address, said[slices.Index(said, "join")+2], "--name", second.name)
	nodes := first.nodes(ctx, cluster.NodeReady, time.Time{})
	how, _ := first.Operator()
	operator, err := client.New(how)
	require.NoError(t, err)
	defer operator.Close()
	w := api.CreateWorkload{Name: "sleeper", Visibility: cluster.Public}
	w.Kind, w.Command = cluster.KindProcess, []string{"sleep", "infinity"}
	w.Requirements.VCPUs, w.Requirements.MemoryMiB, w.Requirements.Hostname = 0.1, 32, second.name
	w.Volumes = []api.VolumeSpec{{SizeMiB: 1, Target: "/data"}}
	_, err = operator.CreateWorkload(ctx, w)
	require.NoError(t, err)
	_, err = operator.CreateTenant(ctx, api.CreateTenant{Name: "blue"})
	require.NoError(t, err)
	blue := operator.ForTenant("blue")
	active(ctx, t, blue, 1)
	_, err = blue.DeleteInstances(ctx, client.InstanceFilter{})
	require.NoError(t, err)
	var volume api.Volume
	becomes := func(state cluster.VolumeState) {
		machinetest.Eventually(t, "the volume is "+string(state), settleLimit, func() bool {
			all, err := blue.Volumes(ctx)
			if err == nil {
				volume = all[0]
			}
			return volume.State == state
		})
	}
	becomes(cluster.VolumeAvailable)

	second.refuses(ctx, "would be lost: volume "+volume.ID+" of tenant blue", "leave")
	first.hasReady(ctx, nodes)
	first.losesPower()
	second.refuses(ctx, "would be lost: volume "+volume.ID, "leave")
	first.refuses(ctx, "would be lost: the cluster's store", "leave")
	first.once(ctx, "init")
	first.hasReady(ctx, nodes)

	second.once(ctx, "leave", "--force")
	becomes(cluster.VolumeLost)
	_, err = blue.CreateVolume(ctx, api.CreateVolume{Name: "new", SizeMiB: 1})
	require.NoError(t, err)
	first.refuses(ctx, "would be lost: volume new of tenant blue;", "leave")
	err = blue.DeleteVolume(ctx, "new")
	require.NoError(t, err)
	first.once(ctx, "leave")
	if saved, _ := filepath.Glob(filepath.Join(first.Root, "var/backups/*.backup")); len(saved) != 1 {
		t.Errorf("the store was saved to %q, want one file", saved)
	} else if data, err := os.ReadFile(saved[0]); !strings.Contains(string(data), "PRIVATE KEY") {
		t.Errorf("the saved store lacks the CA key: %v", err)
	}
}
