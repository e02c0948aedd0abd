package systemtest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// terminal is a shell on the first machine of a cluster.
type terminal interface {
	run(what, line string) string
	try(what, line string) (said string, ok bool)
}

// cloud is what the operator and the tenants blue and green do in [TestSystemJoin].
type cloud struct {
	terminal
	t        *testing.T
	machines []string        // their addresses
	failed   map[string]bool // instances whose last probe failed: the next waits less
}

// patiently repeats a line until it succeeds, for ten minutes, and prints what it said last.
func patiently(line string) string { return within(600, line) }

func within(seconds int, line string) string {
	return fmt.Sprintf(`until said=$( (%s) 2>&1); do [ $SECONDS -lt %d ] || { echo "$said"; exit 1; }; sleep 5; done; echo "$said"`, line, seconds)
}

// as begins a command for a tenant.
func as(tenant string) string { return "sudo ciao --admin --tenant " + tenant + " " }

// firstImages are the guide's.
const firstImages = `mkdir -p box/bin && cp /bin/busybox box/bin/ && box/bin/busybox --install box/bin &&
	tar -cf box.tar -C box --owner 0 --group 0 . &&
	sudo ciao create image box --file box.tar --visibility public &&
	sudo ciao create image linux --file disk.qcow2 --visibility public`

// workloads are those of a tenant. Each instance serves its tenant, its name, and an id that is new
// with each start.
func workloads(tenant, vmNode string) string {
	serve := `mkdir -p /tmp/www && echo ` + tenant + `/$(hostname) $(cat /proc/sys/kernel/random/uuid) >/tmp/www/index.html && exec httpd -h /tmp/www`
	return fmt.Sprintf(`workloads:
- {name: web, kind: container, image: box, command: [sh, -c, "%[1]s -f"], stop_grace: 0s, requirements: {vcpus: 0.5, memory_mib: 64, spread: web}}
- {name: free, kind: container, image: box, command: [sh, -c, "%[1]s -f"], stop_grace: 0s, requirements: {vcpus: 0.5, memory_mib: 64}}
- name: vm
  kind: vm
  image: linux
  requirements: {vcpus: 1, memory_mib: 128, hostname: %[2]s}
  cloud_init: |
    #cloud-config
    bootcmd:
    - [sh, -c, "%[1]s"]
`, serve, vmNode)
}

// populate gives each tenant a container on every machine, and a VM on one. The containers of both
// have the same IPv4 addresses; each VM has one that the other tenant lacks.
func (c *cloud) populate(blueNode, greenNode string) {
	c.t.Helper()
	c.failed = map[string]bool{}
	c.run("upload images", "sudo ciao list nodes && ssh-keygen -q -t ed25519 -N '' -f key && "+firstImages)
	for _, one := range []struct{ tenant, node string }{{"blue", blueNode}, {"green", greenNode}} {
		c.run("create the tenant "+one.tenant, fmt.Sprintf("echo '%s' >workloads.yaml && sudo ciao create tenant %s && %s apply -f workloads.yaml",
			workloads(one.tenant, one.node), one.tenant, as(one.tenant)))
		c.create(one.tenant, fmt.Sprint("web --name web --instances ", len(c.machines)))
	}
	c.create("green", "free --name gap")
	c.create("blue", "vm --name vm --ssh-key ./key.pub")
	c.create("green", "vm --name vm --ssh-key ./key.pub")
	c.try("free an address", as("green")+"delete instance gap --wait && sudo ciao --admin list instances -o wide")
}

func (c *cloud) create(tenant, words string) {
	c.t.Helper()
	c.try(tenant+" creates "+words, as(tenant)+"create instance "+words+" --wait --timeout 15m")
}

// awaitNode waits until a node is ready with a version.
func (c *cloud) awaitNode(name, version string) {
	c.t.Helper()
	c.try(name+" is ready with "+version, patiently(fmt.Sprintf(`sudo ciao show node %s -f '{{.state}} {{.version}}' | grep -Fx 'ready %s'`, name, version)))
}

// unpin replaces the instances that no other machine would take by some that can move.
func (c *cloud) unpin() {
	c.t.Helper()
	c.empty()
	c.create("blue", "free --name free --instances 2")
	c.create("green", "free --name free --instances 1")
}

func (c *cloud) empty() {
	c.t.Helper()
	for _, tenant := range []string{"blue", "green"} {
		c.try(tenant+" deletes its instances", as(tenant)+"delete instance --all --wait")
	}
}

// deleteImages deletes the uploaded images, with which the last machine refuses to leave.
func (c *cloud) deleteImages() {
	c.t.Helper()
	for _, tenant := range []string{"blue", "green"} {
		c.try(tenant+" deletes its workloads", as(tenant)+"delete workload web free vm")
	}
	c.try("delete the images", "sudo ciao delete image box linux")
}

// instance is one of a tenant's.
type instance struct {
	tenant, name, kind string
	addresses          []string
}

func (i instance) String() string { return i.tenant + "/" + i.name }

// inside is the line that runs a script, which has no single quotes, in the instance.
func (i instance) inside(script string) string {
	if i.kind != "vm" {
		return "timeout 300 " + as(i.tenant) + "exec " + i.name + " -- sh -c '" + script + "'"
	}
	return "timeout 300 ssh -n -i key -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=error -o ConnectTimeout=60 $(" +
		as(i.tenant) + "show instance " + i.name + " -f '{{with .ssh}}-p {{.port}} root@{{.host}}{{end}}') '" + script + "'"
}

func (c *cloud) instances() (all []instance) {
	c.t.Helper()
	for _, tenant := range []string{"blue", "green"} {
		said, _ := c.try("list the instances of "+tenant, patiently(as(tenant)+`list instances -f 'instance {{.name}} {{.kind}} {{join " " .addresses}}'`))
		had := len(all)
		for line := range strings.Lines(said) {
			if words := strings.Fields(line); len(words) > 3 && words[0] == "instance" {
				all = append(all, instance{tenant, words[1], words[2], words[3:]})
			}
		}
		if len(all) == had {
			c.t.Errorf("%s has no instances", tenant)
		}
	}
	return all
}

// served is what an instance answers.
var served = regexp.MustCompile(`(?m)^(\w+/\S+) ([-0-9a-f]{36})$`)

// probe has every instance ask each of its tenant's by name who it is, and then try the addresses
// of the other tenant and of the machines. It returns the ids of the instances' starts.
func (c *cloud) probe(when string) (runs map[string]string) {
	c.t.Helper()
	c.t.Logf("probe the networks %s", when)
	runs = map[string]string{}
	all, patience := c.instances(), 600
	for _, from := range all {
		var own []string
		script, foreign := "missed=0\n", slices.Clone(c.machines)
		for _, to := range all {
			if to.tenant != from.tenant {
				foreign = append(foreign, to.addresses...)
				continue
			}
			own = append(own, to.addresses...)
			script += fmt.Sprintf(`got=$(timeout 20 wget -qO- http://%s); case $got in "%s "*) echo "$got";; "") echo "no answer from %[2]s"; missed=1;; *) echo "BREACH: $got answers for %[2]s"; exit;; esac`+"\n", to.name, to)
		}
		foreign = slices.DeleteFunc(foreign, func(address string) bool { return slices.Contains(own, address) })
		// That ping reaches its own shows that its silence means something.
		// A breach ends the attempts.
		script += fmt.Sprintf(`ping -c 1 -W 20 %s >/dev/null || missed=1
			for to in %s; do { ping -c 1 -W 3 $to >/dev/null 2>&1 && echo "BREACH: reaches $to"; } & done | grep BREACH || exit $missed`, own[0], strings.Join(foreign, " "))
		seconds := patience
		if c.failed[from.String()] {
			seconds = min(patience, 120)
		}
		said, ok := c.try(fmt.Sprintf("%s reaches its own %s", from, when), within(seconds, from.inside(script)))
		if c.failed[from.String()] = !ok; !ok {
			patience = 0 // the others have had that time, too
		}
		if strings.Contains(said, "BREACH") {
			c.t.Errorf("%s reaches others %s:\n%s", from, when, said)
		}
		for _, found := range served.FindAllStringSubmatch(said, -1) {
			runs[found[1]] = found[2]
		}
	}
	c.try("the cluster knows that they run "+when, within(patience,
		`sudo ciao --admin list instances -o wide && states=$(sudo ciao --admin list instances -f '{{.state}}' | sort -u) && [ "$states" = active ]`))
	return runs
}
