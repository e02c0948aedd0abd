package install_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// Two services share a volume, one has its own, and one has no data.
const notesProject = `
x-box: &box {image: "busybox:1.36", command: [sleep, "86400"], stop_grace_period: 0s}
services:
  db: {<<: *box, volumes: ["tables:/data"]}
  app: {<<: *box, volumes: ["uploads:/data"]}
  web: {<<: *box, volumes: ["uploads:/data:ro"]}
  cache: *box
volumes: {tables: {}, uploads: {}}
`

// The guest keeps printing the id of its boot, and the copy of it on its root disk.
const emptiedWorkloads = `
workloads:
- {name: box, kind: container, image: "busybox:1.36", command: [sleep, "86400"], stop_grace: 100ms}
- name: guest
  kind: vm
  image: tiny
  requirements: {vcpus: 1, memory_mib: 128}
  cloud_init: |
    #cloud-config
    bootcmd:
    - |
      boot=$(cat /proc/sys/kernel/random/boot_id); echo $boot >/token; sync
      (n=0; while n=$((n + 1)); do echo 1 >/proc/sys/vm/drop_caches; echo "line $n boot=$boot,token=$(cat /token)."; sleep 2; done) &
`

// TestMachineLeaveWithData empties a node that has a Compose project, a VM and a detached volume
// with one command, and it leaves without --force. The node that got them leaves with --with-data.
func TestMachineLeaveWithData(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	require.QEMU(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	dockerEngine(t)
	machines := computers(t, 3)
	first, second, third := machines[0], machines[1], machines[2]
	t.Cleanup(func() { tellFailure(t, machines) })
	e := &emptied{disaster: &disaster{T: t, ctx: ctx, files: t.TempDir(), begun: time.Now()}, word: rand.Text()}
	defer e.tellMoves()

	e.enrol(first, "init", "--external", "shared")
	home := e.ciao("list", "nodes", "-f", "{{.id}}")
	e.enrol(second, e.join(second)...)
	e.until("(ready\n?){2}", "list", "nodes", "-f", "{{.state}}")
	e.ciao("evacuate", home, "--wait") // so that everything is on one node
	e.populate()
	e.enrol(third, e.join(third)...)
	e.until("ready", "show", "node", third.name, "-f", "{{.state}}")
	e.passed("set-up")

	t.Log(e.ciao("evacuate", second.name, "--with-data", "--wait"))
	e.allOn(e.ciao("show", "node", third.name, "-f", "{{.id}}"))
	second.once(ctx, "leave")
	e.isIntact()
	e.passed("evacuation")

	e.ciao("uncordon", home)
	e.until("ready", "show", "node", home, "-f", "{{.state}}")
	third.refuses(ctx, "--with-data", "leave")
	t.Log(third.once(ctx, "leave", "--with-data"))
	e.allOn(home)
	e.isIntact()
	e.blue("create", "instance", "box", "--name", "reader", "--volume", "archive:/data", "--wait")
	e.hasWord("reader")
	e.passed("leave")
	first.once(ctx, "leave", "--force")
}

// emptied is a cluster whose data goes from node to node.
type emptied struct {
	*disaster
	word  string // in each volume
	guest string // its boot id and token
}

func (e *emptied) blue(args ...string) string {
	e.Helper()
	return e.ciao(append([]string{"--tenant", "blue"}, args...)...)
}

func (e *emptied) populate() {
	images, err := image.Open("")
	require.NoError(e, err)
	tiny, err := images.Tiny(e.ctx, func(image.Progress) {})
	require.NoError(e, err)
	e.ciao("create", "tenant", "blue")
	e.ciao("create", "image", "tiny", "--file", tiny.Disk, "--visibility", "public")
	e.blue("apply", "-f", e.write("blue.yaml", emptiedWorkloads))
	e.blue("create", "instance", "guest", "--name", "guest")
	e.blue("compose", "-f", e.write("notes/compose.yaml", notesProject), "up", "-d")
	e.blue("create", "volume", "archive", "--size", "8MiB")
	e.blue("create", "instance", "box", "--name", "writer", "--volume", "archive:/data", "--wait")
	for _, instance := range []string{"notes-db-1", "notes-app-1", "writer"} {
		e.blue("exec", instance, "--", "sh", "-c", "echo "+e.word+" >/data/word")
	}
	e.blue("delete", "instance", "writer", "--wait")
	e.until("available", "--tenant", "blue", "show", "volume", "archive", "-f", "{{.state}}")
	e.guest = e.guestPrints()
}

// allOn checks the node of the five instances and the three volumes.
func (e *emptied) allOn(node string) {
	e.Helper()
	for noun, count := range map[string]int{"instances": 5, "volumes": 3} {
		if got := e.blue("list", noun, "-f", "{{.name}} {{.node}}"); strings.Count(got, node) != count {
			e.Fatalf("want %d %s on node %s, got:\n%s", count, noun, node, got)
		}
	}
}

func (e *emptied) isIntact() {
	e.Helper()
	e.until("^(ready\n?){4}$", "--tenant", "blue", "list", "services", "-f", "{{.state}}")
	for _, instance := range []string{"notes-db-1", "notes-app-1", "notes-web-1"} {
		e.hasWord(instance)
	}
	if now := e.guestPrints(); now != e.guest {
		e.Fatalf("the guest had %s, and has %s", e.guest, now)
	}
}

func (e *emptied) hasWord(instance string) {
	e.Helper()
	if got := e.blue("exec", instance, "--", "cat", "/data/word"); got != e.word {
		e.Fatalf("%s has %q, want %q", instance, got, e.word)
	}
}

var guestLine = regexp.MustCompile(`line \d+ (boot=\S+)\.`)

// guestPrints waits for a line that the guest prints after the call, and returns its two ids.
func (e *emptied) guestPrints() (ids string) {
	e.Helper()
	var earlier string
	machinetest.Eventually(e, "the guest prints another line", settleLimit, func() bool {
		wait.Sleep(e.ctx, time.Second)
		log, _ := e.try("--tenant", "blue", "logs", "guest") // it is repeated
		lines := guestLine.FindAllStringSubmatch(log, -1)
		if len(lines) == 0 {
			return false
		}
		last := lines[len(lines)-1]
		isNew := earlier != "" && last[0] != earlier
		earlier, ids = last[0], last[1]
		return isNew
	})
	return ids
}

func (e *emptied) tellMoves() {
	if !e.Failed() {
		return
	}
	var cancel context.CancelFunc
	e.ctx, cancel = context.WithTimeout(context.Background(), time.Minute) // the test's may have expired
	defer cancel()
	for _, noun := range []string{"moves", "volumes", "nodes", "events"} {
		e.Log(fmt.Sprintln(e.try("list", noun, "-o", "wide")))
	}
}
