package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// Three nodes on one machine behave like three machines: what is done to one is seen by the others
// as it would be there, and what can heal heals. Partitions, evacuation and loss are bat's to
// judge.
func TestMachineNodes(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	m := newMachine(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	m.must("setup", "--nodes", "3")
	blue := m.user(singlevm.OperatorName).ForTenant("blue")
	pinned := m.onEachNode(ctx, blue, 3)
	m.reach(ctx, pinned, true)
	m.resolves(ctx, pinned)

	if made := m.create(ctx, blue, 4); !slices.ContainsFunc(made, func(i api.Instance) bool { return i.Node != made[0].Node }) {
		t.Errorf("four instances are all on node %s", made[0].Node)
	}

	m.must("node", "freeze", "3")
	m.nodeState(ctx, 3, cluster.NodeMissing)
	m.reach(ctx, []api.Instance{pinned[0], pinned[2]}, false)
	if got := m.singlevm("node", "stop", "3"); got.code != 4 || !strings.Contains(got.err, "heal 3") {
		t.Errorf("a second fault is answered with %d: %s", got.code, got.err)
	}
	m.mends(ctx, blue, 3, pinned)

	if _, err := blue.DeleteInstances(ctx, client.InstanceFilter{}); err != nil {
		t.Fatal(err)
	}
	m.must("node", "remove", "3")
	if got := m.must("node", "list"); strings.Contains(got.out, "launcher-3") {
		t.Errorf("node 3 was removed and is listed:\n%s", got.out)
	}
	m.must("node", "add")
	if left, err := m.user(singlevm.OperatorName).Tokens(ctx); err != nil || len(left) > 0 {
		t.Errorf("the nodes have joined, and left the tokens %v, %v", left, err)
	}
	m.must("verify")
	m.cleanup()
	m.restored("everything that was done to nodes, and cleanup")
}

// TestMachineProvesDebian has a cluster prove itself with machines of Debian. Emulated they take
// the processors for minutes, so it runs alone.
//
//test:slots 5
func TestMachineProvesDebian(t *testing.T) {
	require.Release(t)
	if require.RanOnOwnMachine(t, debianInCache) {
		return
	}
	m := newMachine(t)
	m.must("setup")
	m.must("verify", "--full")
	m.cleanup()
}

// debianInCache makes the image that verify --full starts, unless the user's cache has it.
func debianInCache(t *testing.T) {
	setup, err := singlevm.New(singlevm.Config{Programs: t.TempDir(), Progress: io.Discard})
	if err == nil {
		err = setup.MakeDebian(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// onEachNode has one instance on each node, in the order of the nodes' numbers: a web server, whose
// port is published.
func (m *machine) onEachNode(ctx context.Context, c *client.Client, count int) []api.Instance {
	m.Helper()
	var all []api.Instance
	for number := 1; number <= count; number++ {
		spec := cluster.WorkloadSpec{
			Kind: cluster.KindContainer, Image: singlevm.BusyboxImage, Pull: cluster.PullNever, Command: []string{"httpd", "-f", "-h", "/tmp"},
			Ports: []cluster.PortSpec{{Port: webPort}}, StopGrace: cluster.Duration(time.Second),
			Requirements: cluster.Requirements{VCPUs: cluster.VCPU / 10, MemoryMiB: 16, Hostname: m.hostname(number)},
		}
		name := fmt.Sprintf("on-%d", number)
		_, err := c.CreateWorkload(ctx, api.NewWorkload(name, cluster.Private, spec))
		if err != nil {
			m.Fatal(err)
		}
		made, err := c.CreateInstances(ctx, api.CreateInstances{Workload: name, Count: 1, Name: name})
		if err != nil {
			m.Fatal(err)
		}
		all = append(all, made...)
	}
	return m.active(ctx, c, all)
}

// numberOf is what singlevm calls a node.
func (m *machine) numberOf(id string) int {
	m.Helper()
	for number := 1; number <= singlevm.MaxNodes; number++ {
		have, err := nodeAt(number).ID()
		if err != nil {
			m.Fatal(err)
		}
		if have == id {
			return number
		}
	}
	m.Fatalf("singlevm has no node %s", id)
	return 0
}

func (m *machine) hostname(number int) string {
	m.Helper()
	name, err := nodeAt(number).Hostname()
	if err != nil {
		m.Fatal(err)
	}
	return name
}

func (m *machine) active(ctx context.Context, c *client.Client, instances []api.Instance) []api.Instance {
	m.Helper()
	now, err := c.Wait(ctx, instances, client.Active, nil)
	if err != nil {
		m.Fatalf("the instances are not active: %v", err)
	}
	return now
}

// nodeState waits until the cluster says that of a node.
func (m *machine) nodeState(ctx context.Context, number int, wanted cluster.NodeState) {
	m.Helper()
	operator := m.user(singlevm.OperatorName)
	machinetest.Eventually(m, fmt.Sprintf("node %d is %s", number, wanted), commandLimit, func() bool {
		found, err := operator.Node(ctx, m.hostname(number))
		return err == nil && found.State == wanted
	})
}

// reach waits until the first instance reaches the others by their addresses, or does not. Their
// CNCI may be on a broken node.
func (m *machine) reach(ctx context.Context, instances []api.Instance, wanted bool) {
	m.Helper()
	for _, other := range instances[1:] {
		// ping exits with 1 when nothing answers
		script := fmt.Sprintf("ping -c 1 -W 2 %s; [ $? = %d ]", other.Addresses[0], map[bool]int{true: 0, false: 1}[wanted])
		machinetest.Eventually(m, fmt.Sprintf("%s reaches %s: %t", instances[0].Name, other.Name, wanted), commandLimit, func() bool {
			return execute(ctx, instances[0], "sh", "-c", script) == nil
		})
	}
}

// mends heals a node, on which nothing was started again.
func (m *machine) mends(ctx context.Context, c *client.Client, number int, instances []api.Instance) {
	m.Helper()
	carriers := m.carriers(instances)
	m.must("node", "heal", fmt.Sprint(number))
	m.nodeState(ctx, number, cluster.NodeReady)
	m.unchanged(ctx, c, instances, carriers)
	m.reach(ctx, instances, true)
}

// webPort is where the servers of these tests answer.
const webPort = 80

// answersHTTP asks for a page once.
func answersHTTP(ctx context.Context, at string) error {
	_, _, err := getHTTP(ctx, "http://"+at+"/", 2*time.Second)
	return err
}

// getHTTP sends one request on a new connection.
func getHTTP(ctx context.Context, url string, limit time.Duration) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	transport := &http.Transport{DisableKeepAlives: true} // without the machine's proxies
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return 0, "", err
	}
	text, err := io.ReadAll(answer.Body)
	return answer.StatusCode, string(text), errors.Join(err, answer.Body.Close())
}
