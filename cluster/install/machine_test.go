package install_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Deadlines that only a hang reaches.
const (
	commandLimit = 10 * time.Minute
	settleLimit  = 3 * time.Minute
)

// must runs ciao on the machine until it has succeeded, after the machine lost its power at some
// moments of it.
func (c computer) must(args ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), commandLimit)
	defer cancel()
	for _, moment := range []time.Duration{20, 60, 150, 400} { // a whole one takes half a second and more
		cut, stop := context.WithTimeout(ctx, moment*time.Millisecond)
		_ = c.command(cut, args...).Run() // the moment is the point
		stop()
		c.losesPower()
	}
	return c.once(ctx, args...)
}

// losesPower ends all processes of the machine, also those that start meanwhile.
func (c computer) losesPower() {
	for machinetest.Kill(c.t, machinetest.Find(c.t, machinetest.Marked(supervise.Mark, install.DefaultName+c.Root))...) > 0 {
	}
}

func (c computer) once(ctx context.Context, args ...string) string {
	c.t.Helper()
	var out, complaint bytes.Buffer
	command := c.command(ctx, args...)
	command.Stdout, command.Stderr = &out, &complaint
	if err := command.Run(); err != nil {
		c.t.Fatalf("ciao %s on %s: %v\n%s%s", strings.Join(args, " "), c.name, err, &out, &complaint)
	}
	return out.String()
}

// TestMachineJoinAndLeave is the life of a cluster of three machines that lose their power whenever
// they change: they become one, two tenants have instances on all of them which reach their own,
// the world and nobody else, and nothing is left when they have left.
func TestMachineJoinAndLeave(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	defer cancel()
	machines := computers(t, 3)
	before := machinetest.Take(t)
	first := machines[0]
	t.Cleanup(func() { tellFailure(t, machines) })

	said := strings.Fields(first.must("init", "--external", "shared", "--api-name", "cloud.test", "--web-url", "https://"+first.address))
	at := slices.Index(said, "join")
	if at < 0 || said[at+1] != first.address {
		t.Fatalf("init does not say how others join: %q", said)
	}
	for _, c := range machines[1:] {
		if said := c.must("join", said[at+1], said[at+2], "--name", c.name); said != c.name+" is ready.\n" {
			t.Errorf("join says %q", said)
		}
	}
	how, _ := first.Operator()
	operator, err := client.New(how)
	require.NoError(t, err)
	chain, err := operator.ServerChain(ctx)
	require.NoError(t, err)
	require.NoError(t, chain[0].VerifyHostname("cloud.test"))
	defer operator.Close()
	nodes, err := operator.Nodes(ctx, "")
	if err != nil || len(nodes) != len(machines) || slices.ContainsFunc(nodes, func(n api.Node) bool { return n.State != cluster.NodeReady }) {
		t.Fatalf("nodes are %+v, %v", nodes, err)
	}

	checkWeb(t, first)
	first.must("stop", "controller")
	if _, err := operator.Nodes(ctx, ""); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("the stopped controller answers: %v", err)
	}
	first.must("start", "controller")
	restarted := time.Now()
	// Until the other nodes reconnect, all instances and CNCIs are placed on the first machine.
	machinetest.Eventually(t, "all nodes have reconnected", settleLimit, func() bool {
		nodes, err := operator.Nodes(ctx, "")
		return err == nil && !slices.ContainsFunc(nodes, func(n api.Node) bool { return n.State != cluster.NodeReady || n.Seen.Before(restarted) })
	})

	w := api.CreateWorkload{Name: "sleeper", Visibility: cluster.Public}
	w.Kind, w.Command = cluster.KindProcess, []string{"sleep", "infinity"}
	w.Requirements.VCPUs, w.Requirements.MemoryMiB = 0.1, 32
	_, err = operator.CreateWorkload(ctx, w)
	require.NoError(t, err)
	tenants := map[string][]api.Instance{}
	for _, name := range []string{"blue", "green"} {
		_, err := operator.CreateTenant(ctx, api.CreateTenant{Name: name})
		require.NoError(t, err)
		tenants[name] = active(ctx, t, operator.ForTenant(name), len(machines))
	}
	shell(t, "ip -n machine-2 addr add 10.77.1.2/24 dev eth0") // an address that a machine gets later
	var forbidden []string
	for _, c := range machines {
		forbidden = append(forbidden, c.address)
	}
	forbidden = append(forbidden, "10.77.1.2", "169.254.7.7")
	for name, own := range tenants {
		for _, from := range own {
			var script strings.Builder
			for _, to := range own {
				fmt.Fprintf(&script, "ping -c 1 -W 20 %s >/dev/null || echo does not reach %[1]s\n", to.Addresses[0])
			}
			fmt.Fprintln(&script, "ping -c 1 -W 20 203.0.113.2 >/dev/null || echo does not reach the world")
			for _, address := range forbidden {
				fmt.Fprintf(&script, "! ping -c 1 -W 1 %s >/dev/null || echo reaches %[1]s\n", address)
			}
			var out bytes.Buffer
			code, err := operator.ForTenant(name).Exec(ctx, from.ID, client.Execution{Command: []string{"sh", "-c", script.String()}, Output: &out, Errors: &out})
			if code != 0 || err != nil || out.Len() > 0 {
				t.Errorf("%s of %s (%d, %v): %s", from.Name, name, code, err, &out)
			}
		}
	}

	failsOver(ctx, t, operator, tenants["blue"])
	batIsHarmless(ctx, t, how, operator)

	for _, c := range []computer{machines[2], machines[1]} {
		if said, err := first.command(ctx, "leave").CombinedOutput(); err == nil || !strings.Contains(string(said), c.name) && !strings.Contains(string(said), machines[1].name) {
			t.Fatalf("the first machine leaves before %s: %s", c.name, said)
		}
		c.leaves(ctx)
	}
	for name, had := range tenants {
		left, err := operator.ForTenant(name).Instances(ctx, client.InstanceFilter{})
		if err != nil || len(left) != len(had) {
			t.Errorf("%s has %d instances of %d after machines left, %v", name, len(left), len(had), err)
		}
		_, err = operator.ForTenant(name).DeleteInstances(ctx, client.InstanceFilter{})
		require.NoError(t, err)
	}
	machinetest.Eventually(t, "the last instances are gone", settleLimit, func() bool {
		nodes, err := operator.Nodes(ctx, "")
		return err == nil && len(nodes) == 1 && nodes[0].Instances == 0
	})
	first.leaves(ctx)
	for _, c := range machines {
		if left, _ := filepath.Glob(filepath.Join(c.Root, "*/*/ciao")); len(left) > 0 {
			t.Errorf("%s has %v left", c.name, left)
		}
		shell(t, `[ -z "$(nsenter --net=/run/netns/$1 nft list tables)" ]`, "machine-"+strings.TrimPrefix(c.name, "node-"))
	}
	if diff := machinetest.Same(t, before, settleLimit); diff != "" {
		t.Errorf("what is left on the machine (-before +after):\n%s", diff)
	}
}

// failsOver cuts off the machine of blue's CNCI, which is not the controller's. With shared
// addresses, egress then moves to another machine and back.
func failsOver(ctx context.Context, t *testing.T, operator *client.Client, instances []api.Instance) {
	blue := operator.ForTenant("blue")
	cncis, err := blue.CNCIs(ctx)
	require.NoError(t, err)
	home, err := operator.Node(ctx, cncis[0].Node)
	require.NoError(t, err)
	number := fmt.Sprint(home.Underlay[0].As4()[3]) // the first machine is not named node-1
	if number == "1" {
		t.Fatal("the CNCI is on the controller's machine")
	}
	others := slices.DeleteFunc(slices.Clone(instances), func(i api.Instance) bool { return i.Node == home.ID })
	haveEgress := func(count int, instances []api.Instance) {
		machinetest.Eventually(t, fmt.Sprintf("egress with %d CNCIs", count), settleLimit, func() bool {
			cncis, err := blue.CNCIs(ctx)
			return err == nil && len(cncis) == count && !slices.ContainsFunc(instances, func(i api.Instance) bool {
				code, err := blue.Exec(ctx, i.ID, client.Execution{Command: []string{"ping", "-c", "1", "-W", "1", "203.0.113.2"}, Output: io.Discard, Errors: io.Discard})
				return code != 0 || err != nil
			})
		})
	}
	shell(t, `nft "add table bridge cut; add chain bridge cut from { type filter hook prerouting priority 0; }; add rule bridge cut from iifname port$1 drop"`, number)
	haveEgress(2, others)
	shell(t, "nft delete table bridge cut")
	haveEgress(1, instances)
}

// leaves repeats an interrupted leave until there is nothing to leave any more.
func (c computer) leaves(ctx context.Context) {
	c.t.Helper()
	cut, stop := context.WithTimeout(ctx, 300*time.Millisecond)
	_ = c.command(cut, "leave").Run() // the moment is the point
	stop()
	said, err := c.command(ctx, "leave").CombinedOutput()
	if err != nil && !strings.Contains(string(said), "belongs to no cluster") {
		c.t.Fatalf("%s does not leave: %v\n%s", c.name, err, said)
	}
}

// active makes so many instances, one on each node, and waits until they run.
func active(ctx context.Context, t *testing.T, c *client.Client, count int) []api.Instance {
	t.Helper()
	made, err := c.CreateInstances(ctx, api.CreateInstances{Workload: "sleeper", Count: count})
	require.NoError(t, err)
	made, err = c.Wait(ctx, made, client.Active, func(api.Instance) {})
	require.NoError(t, err)
	return made
}

// tellFailure shows what the daemons complained of last, if the test has failed.
func tellFailure(t *testing.T, machines []computer) {
	if !t.Failed() {
		return
	}
	for _, c := range machines {
		files, _ := filepath.Glob(filepath.Join(c.Root, "var/lib/ciao/daemons/log/*.log"))
		for _, file := range files {
			text, _ := os.ReadFile(file) // what cannot be read is not shown
			lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(string(text)), "\n"), func(line string) bool {
				return strings.Contains(line, "level=INFO") || strings.Contains(line, `msg="etcd: `) && strings.Contains(line, "level=WARN")
			})
			t.Logf("%s: %s:\n%s", c.name, filepath.Base(file), strings.Join(lines[max(0, len(lines)-20):], "\n"))
		}
	}
}

// checkWeb wants the web daemon to serve its own certificate on a privileged port, but not as root.
func checkWeb(t *testing.T, c computer) {
	roots, err := certs.LoadPool(c.Root + "/etc/ciao/pki/web-self-signed.pem")
	require.NoError(t, err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	response, err := (&http.Client{Transport: transport}).Get("https://" + c.address + "/login")
	require.NoError(t, err)
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		t.Errorf("the log-in page: %s", response.Status)
	}
	daemon, err := statefile.ReadJSON[pidfd.ID](c.Root + "/var/lib/ciao/daemons/web.pid")
	require.NoError(t, err)
	shell(t, `grep -q '^Uid:.[1-9]' /proc/$1/status && grep -q '^CapPrm:.0*$' /proc/$1/status`, fmt.Sprint(daemon.PID))
}
