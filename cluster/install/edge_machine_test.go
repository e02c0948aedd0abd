package install_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	engine "github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

const colocated = `
queue:
  image: busybox:1.36
  args: [sh, -c, 'echo job >index.html && exec httpd -f -p 5672']
  group_policy: co-location
  memory: 32
worker:
  image: busybox:1.36
  args: [sh, -c, 'until wget -qO- -T 2 http://queue:5672; do sleep 0.1; done; exec sleep 86400']
  group_policy: co-location
  memory: 32
`

// closedFirewall drops what the machine has not asked for, as ufw does.
const closedFirewall = `
iptables -A INPUT -i lo -j ACCEPT
iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
iptables -P INPUT DROP
`

// TestMachineEdge follows CARAVELA's README on five hosts, or on three for a push. Containers
// reach each other before and after the first member is lost, those of different askers only at
// published ports, and exit leaves nothing.
func TestMachineEdge(t *testing.T) {
	require.Push(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	count := 5
	if !require.Running(t, require.TierSlow) {
		count = 3
	}
	machines, docker := computers(t, count), dockerEngine(t)
	before := machinetest.Take(t)
	t.Cleanup(func() { tellFailure(t, machines) })
	first, fast, late := machines[0], machines[1], machines[count-1]
	fast.inside(closedFirewall)

	said := strings.Fields(first.edge("create", first.address))
	token := said[slices.Index(said, "join")+2]
	failedJoinsWriteNothing(t, late, first, fast, token)
	modesExcludeEachOther(t, late, first, token)
	inParallel(t, machines[1:count-1], func(c computer) []string {
		args := []string{"join", c.address, first.address, token}
		if c.name == fast.name {
			args = append(args, "--cpu-class", "high", "--cpus", "4")
		}
		return args
	})
	fast.inside(`[ "$(ss -Hltn | awk '$4 !~ /^127\./ {print $4}')" = ` + fast.address + `:8895 ]`)
	fast.inside(`[ "$(iptables -S INPUT | grep ciao/cloud/ports | grep -o 'dport [0-9]*')" = 'dport 8895' ]`)
	shell(t, `grep -q '^Uid:.[1-9]' /proc/$1/status && grep -q '^CapPrm:.0*$' /proc/$1/status`, fmt.Sprint(fast.daemon("member").PID))
	first.knows(fast)

	first.edge("run", "-cpuClass", "1", "-cpus", "2", "-memory", "256", "-p", "8080:80", "-n", "web", busybox, "httpd", "-f")
	web := first.containers()["web"]
	if listed := first.edge("container", "ps"); web.Member.String() != fast.address || !strings.Contains(listed, "8080:80") {
		t.Errorf("web is not on the only member of the class high, at port 8080:\n%s", listed)
	}
	serves(t, web, "404")
	first.edge("container", "stop", web.ID)
	if left := inEngine(t, docker, "httpd"); len(left) > 0 {
		t.Errorf("the engine has %+v after stop", left)
	}
	askersAreIsolated(t, docker, first, fast)
	fast = memberFollowsItsAddress(t, docker, first, fast)
	if require.Running(t, require.TierSlow) {
		colocatedPairWorks(t, first)
	}
	spreadPairWorks(t, first)
	first.edge("stop", "server", "client")

	t.Log("the first member is lost, and another joins with its token")
	first.losesPower()
	if require.Running(t, require.TierSlow) { // dials then time out instead of being refused
		shell(t, "ip link set port1 nomaster")
	}
	late.edge("join", fast.address, token)
	if listed := fast.edge("members", "-f", "{{.address}} {{.silent}}"); !strings.Contains(listed, first.address+" true") {
		t.Errorf("the lost member is not silent:\n%s", listed)
	}
	colocatedPairWorks(t, late)
	server := spreadPairWorks(t, late)
	// The client reaches published ports, but not the members themselves.
	shell(t, `docker exec $1 sh -c "wget -qO- -T 5 http://$2:$3 && ! nc -w 1 $2 8895 </dev/null"`,
		inEngine(t, docker, "SERVER_HOST")[0].ID, server.Member.String(), fmt.Sprint(server.Ports[0].Published))

	t.Log("the first member leaves, which does not disturb the others' containers in the same engine")
	first.edge("exit", "--force")
	serves(t, server, "hello")
	late.edge("exit")
	inParallel(t, machines[1:count-1], func(computer) []string { return []string{"exit"} })
	for _, c := range machines {
		if left := c.files(); len(left) > 0 {
			t.Errorf("%s has %v left", c.name, left)
		}
		c.inside(`! { nft list ruleset; iptables-save; ip -d link; } | grep ciao`)
	}
	shell(t, "ip link set port1 master lan")
	if diff := machinetest.Same(t, before, settleLimit); diff != "" {
		t.Errorf("what is left on the machine (-before +after):\n%s", diff)
	}
}

func failedJoinsWriteNothing(t *testing.T, c, member, closed computer, token string) {
	t.Helper()
	c.edgeRefuses(2, "own address", "join", c.address, c.address, token)
	c.edgeRefuses(2, "use one of "+c.address, "join", closed.address, member.address, token)
	c.edgeRefuses(8, "10.77.0.254", "join", c.address, "10.77.0.254", token) // the router is no member
	authority := strings.Split(token, ".")[1]
	c.edgeRefuses(5, member.address, "join", member.address, strings.Replace(token, authority, strings.Repeat("0", len(authority)), 1))
	c.edgeRefuses(5, "ciao edge token", "join", member.address, "ciao1."+authority+"."+strings.Repeat("A", 32))
	if written := c.files(); len(written) > 0 {
		t.Errorf("failed joins have written %v", written)
	}
}

func modesExcludeEachOther(t *testing.T, c, member computer, token string) {
	t.Helper()
	member.refuses(t.Context(), "`ciao edge exit`", "leave")
	member.refuses(t.Context(), "`ciao edge create`", "init")
	member.refuses(t.Context(), "`ciao edge exit`", "join", c.address, token)
	_, err := install.WriteClusterFile(c.ClusterFile(), "{api_version: ciao/v1, name: cloud, scheduler: {addresses: ['127.0.0.1:8888']}, network: {underlay: eth0}}")
	require.NoError(t, err)
	c.edgeRefuses(4, "`ciao leave`", "create")
	c.edgeRefuses(4, "`ciao leave`", "join", member.address, token)
	c.edgeRefuses(4, "`ciao leave`", "exit")
	require.NoError(t, os.RemoveAll(c.Root))
}

// askersAreIsolated runs containers of two askers on host, the only member of the class high.
func askersAreIsolated(t *testing.T, docker *engine.Client, guest, host computer) {
	t.Helper()
	run := func(c computer, name string, flags ...string) (id string) {
		text := name + "-of-" + c.name
		c.edge(slices.Concat([]string{"run", "--cpu-class", "high", "--memory", "16", "--name", name}, flags,
			[]string{busybox, "sh", "-c", "echo " + text + " >index.html && exec httpd -f -p 6379"})...)
		return inEngine(t, docker, text)[0].ID
	}
	inside := func(id string, command ...string) string {
		out, _ := exec.CommandContext(t.Context(), "docker", append([]string{"exec", id}, command...)...).Output() // empty after a failure
		return strings.TrimSpace(string(out))
	}
	get := func(from, address, port string) string {
		return inside(from, "timeout", "2", "wget", "-qO-", "http://"+net.JoinHostPort(address, port))
	}
	reads := func(from, address, port, want string) {
		t.Helper()
		eventually(t, want+" answers at "+address, func() bool { return get(from, address, port) == want })
	}
	db, app, stranger := run(guest, "db"), run(guest, "app", "-p", "8081:6379"), run(host, "app", "-p", "8082:6379")
	addresses := strings.Fields(inside(db, "sh", "-c", `ip -o addr show scope global | awk -F '[ /]+' '{print $4}'`))
	if len(addresses) == 0 {
		t.Fatal("db has no address")
	}
	var probes sync.WaitGroup // each waits for its time-out
	for _, address := range append(addresses, "db") {
		reads(app, address, "6379", "db-of-"+guest.name)
		probes.Go(func() {
			if got := get(stranger, address, "6379"); got != "" {
				t.Errorf("another member's container reads %q at %s", got, address)
			}
		})
	}
	probes.Wait()
	shell(t, `ip addr add 192.168.77.1/32 dev lo; busybox httpd -f -p 192.168.77.1:80 -h "$1" >&- 2>&- & trap "kill $!; ip addr del 192.168.77.1/32 dev lo" EXIT
		timeout 30 nsenter --net=/run/netns/machine-$2 sh -c 'until busybox nc -w 5 192.168.77.1 80 </dev/null; do sleep 0.1; done'
		docker exec $3 sh -c '! nc -w 2 192.168.77.1 80 </dev/null'`, t.TempDir(), host.number(), db) // a private network behind the router

	own := run(host, "db")
	if name := inside(own, "hostname"); name != "db" {
		t.Errorf("the second db has the host name %q", name)
	}
	reads(stranger, "db", "6379", "db-of-"+host.name)
	reads(app, "db", "6379", "db-of-"+guest.name)
	reads(stranger, host.address, "8081", "app-of-"+guest.name)
	reads(db, host.address, "8082", "app-of-"+host.name)
	guest.edge("stop", "db", "app")
	host.edge("stop", "db", "app")
}

// memberFollowsItsAddress gives a running host a new address, and returns the moved host.
func memberFollowsItsAddress(t *testing.T, docker *engine.Client, asker, host computer) computer {
	t.Helper()
	asker.edge("run", "--cpu-class", "high", "--memory", "16", "--name", "moved", "-p", "8083:80", busybox, "sh", "-c", "echo moved >index.html && exec httpd -f")
	before := inEngine(t, docker, "echo moved")[0].ID
	host.address = "10.77.0.99"
	host.movesTo(host.address)
	eventually(t, "the asker lists the new address", func() bool { return asker.containers()["moved"].Member.String() == host.address })
	serves(t, asker.containers()["moved"], "moved")
	if own := host.edge("token", "-f", "{{.address}}"); strings.TrimSpace(own) != host.address || inEngine(t, docker, "echo moved")[0].ID != before {
		t.Errorf("the host prints the address %s, or has replaced its guest", own)
	}
	asker.edge("stop", "moved")
	return host
}

func colocatedPairWorks(t *testing.T, c computer) {
	t.Helper()
	pair := items[edgeapi.Status](c, "run", requestFile(t, colocated))
	if len(pair) != 2 || pair[0].Member != pair[1].Member {
		t.Fatalf("not on one member: %+v", pair)
	}
	c.logs("worker", "job")
	c.edge("stop", "queue", "worker")
}

// spreadPairWorks leaves the example's containers running.
func spreadPairWorks(t *testing.T, c computer) (server edgeapi.Status) {
	t.Helper()
	pair := items[edgeapi.Status](c, "run", "../../examples/edge-request.yml")
	if len(pair) != 2 || pair[0].Member == pair[1].Member {
		t.Fatalf("not on two members: %+v", pair)
	}
	c.logs("client", "hello")
	return pair[slices.IndexFunc(pair, func(c edgeapi.Status) bool { return c.Name == "server" })]
}
