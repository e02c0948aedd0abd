package install_test

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

const twoServers = `
left:
  image: busybox:1.36
  args: [sh, -c, 'exec httpd -f # left']
  ports: ["8080:80", "80"]
  memory: 16
right:
  image: busybox:1.36
  args: [sh, -c, 'exec httpd -f # right']
  ports: ["8081:80", "80"]
  memory: 16
`

// TestMachineEdgePorts connects from real containers: published ports are open when run returns and
// after restarts, and nothing else is.
func TestMachineEdgePorts(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	machines, docker := computers(t, 2), dockerEngine(t)
	t.Cleanup(func() { tellFailure(t, machines) })
	first, second := machines[0], machines[1]
	second.edge("join", first.address, first.edge("create", "--cpus", "2", "-f", "{{.token}}"))
	first.knows(second)
	for _, c := range machines {
		c.inside("busybox httpd -p 5432 -h " + t.TempDir())
	}
	connects := func(from string, address any, port int) bool {
		probe := fmt.Sprintf("nc -w 1 %v %d </dev/null", address, port)
		return exec.CommandContext(t.Context(), "docker", "exec", inEngine(t, docker, "# "+from)[0].ID, "sh", "-c", probe).Run() == nil
	}
	if o := first.try("run", requestFile(t, twoServers)); o.code != 0 || strings.Contains(o.err, "may not reach") {
		t.Fatalf("run: %+v", o)
	}
	listed := first.containers()
	pair := []edgeapi.Status{listed["left"], listed["right"]}
	for _, from := range pair {
		for _, to := range pair {
			for _, port := range to.Ports {
				if !connects(from.Name, to.Member, port.Published) {
					t.Errorf("%s does not reach %s at %s:%d", from.Name, to.Name, to.Member, port.Published)
				}
			}
		}
	}
	left, right := pair[0], pair[1]
	if left.Member == right.Member || len(right.Ports) != 2 {
		t.Fatalf("not on two members, with two ports: %+v", pair)
	}
	var probes sync.WaitGroup // each waits for its time-out
	for _, c := range machines {
		for _, port := range []int{5432, edgeapi.Port} {
			shell(t, `busybox nc -w 5 "$1" "$2" </dev/null`, c.address, fmt.Sprint(port))
			probes.Go(func() {
				if connects(left.Name, c.address, port) {
					t.Errorf("a container reaches the machine's own port %s:%d", c.address, port)
				}
			})
		}
	}
	probes.Wait()

	t.Log("the member daemons and the CNCI agents are killed")
	machinetest.Kill(t, machinetest.Find(t, machinetest.Words("ciao", "run", "member"))...)
	machinetest.Kill(t, machinetest.Find(t, machinetest.Words("ciao", "run", "cnci"))...)
	eventually(t, "the daemons are back", func() bool { return first.try("members").code == 0 && second.try("members").code == 0 })
	late := items[edgeapi.Status](second, "run", "--cpus", "0.1", "--memory", "16", "-p", "8082:80", busybox, "httpd", "-f")[0]
	for _, from := range pair {
		eventually(t, from.Name+" reaches another asker's container", func() bool { return connects(from.Name, late.Member, 8082) })
	}
	if !connects(left.Name, right.Member, 8081) {
		t.Error("a restart has closed a port")
	}

	t.Log("a program of the machine takes the port of a stopped container")
	first.edge("stop", right.Name)
	for _, c := range machines {
		if c.address == right.Member.String() {
			c.inside("until busybox httpd -p 8081 -h " + t.TempDir() + "; do sleep 0.1; done")
		}
	}
	eventually(t, "the port is closed", func() bool { return !connects(left.Name, right.Member, 8081) })
}
