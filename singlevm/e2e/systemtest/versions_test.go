package systemtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// firstRelease is a commit, and the version that its programs tell.
const firstRelease = "58271d7"

// TestVersionsControllerFirst upgrades a cluster of the first release daemon by daemon.
func TestVersionsControllerFirst(t *testing.T) {
	require.Release(t)
	if require.RanOnOwnMachine(t, buildFirstRelease) {
		return
	}
	c := newMixed(t)
	c.upgrade("controller")
	c.managesInstances()
	c.until("the older program takes the backup", `$OLD/ciao store check "$(find /var/lib/ciao -name 'before-migration-*.backup')"`)
	c.do("ask for what no node knows", `echo '{name: modern, kind: container, image: "ciao-busybox:local", entrypoint: [echo, entered]}' >/tmp/modern.yaml &&
		ciao create workload /tmp/modern.yaml >/dev/null && ciao create instance modern --name early`)
	c.until("the controller overrules the older scheduler", `ciao show instance early | grep 'does not know entrypoint'`)
	c.upgrade("scheduler")
	c.do("ask again", "ciao delete instance early --wait && ciao create instance modern --name later")
	c.until("the scheduler refuses", `ciao show instance later | grep '2 with too old a version'`)
	c.do("give up", "ciao delete instance later --wait")
	c.upgrade("launcher")
	c.works()
	c.do("ask newer nodes", "ciao create instance modern --name last")
	c.until("it has its entrypoint", "ciao logs last | grep entered")
}

// TestVersionsNodesFirst does so the other way round.
func TestVersionsNodesFirst(t *testing.T) {
	require.Release(t)
	if require.RanOnOwnMachine(t, buildFirstRelease) {
		return
	}
	c := newMixed(t)
	c.upgrade("launcher")
	c.until("the older controller hears the newer nodes", newerNodes)
	c.upgrade("scheduler")
	c.managesInstances()
	c.upgrade("controller")
	c.works()
}

// TestVersionsSetup upgrades all daemons as docs/operate/upgrade.md says.
func TestVersionsSetup(t *testing.T) {
	require.Release(t)
	if require.RanOnOwnMachine(t, buildFirstRelease) {
		return
	}
	c := newMixed(t)
	c.do("set up again", "singlevm setup")
	c.works()
}

const newerNodes = `ciao list nodes -f '{{.state}} {{.version}}' | grep -v ` + firstRelease + ` | grep -c ^ready | grep -x 2`

func buildFirstRelease(t *testing.T) { machinetest.BuildRelease(t, firstRelease) }

// mixed is a cluster of two nodes that the first release has set up, whose daemons can be upgraded
// one by one.
type mixed struct {
	t      *testing.T
	bin    string // this checkout's programs
	chosen string // a directory with a file for each upgraded role
	runs   string // what sameRuns said at first
}

// sameRuns prints when the first process of each web server began.
const sameRuns = `for i in 1 2; do ciao exec web-$i -- cut -d ' ' -f 22 /proc/1/stat || exit; done`

func newMixed(t *testing.T) *mixed {
	bin, err := filepath.Abs("../../../bin")
	require.NoError(t, err)
	c := &mixed{t: t, bin: bin, chosen: t.TempDir()}
	c.do("set the first release up", "$OLD/singlevm setup --nodes 2")
	c.do("create instances", `echo '{name: apart, kind: container, image: "ciao-busybox:local", command: [httpd, -f, -h, /etc], stop_grace: 1s, requirements: {spread: web}}' >/tmp/apart.yaml &&
		$OLD/ciao create workload /tmp/apart.yaml >/dev/null && ciao create instance apart --name web --instances 2 --wait && ciao create instance web --name spare --wait`)
	c.runs = c.do("see them run", sameRuns)
	return c
}

// upgrade has the supervisor start the daemons of a role again, with today's program. All daemons
// have one file, so a script takes its place.
func (c *mixed) upgrade(role string) {
	c.t.Helper()
	daemon := machinetest.Words("ciao", "run", role)
	older := machinetest.Find(c.t, daemon)
	if len(older) == 0 {
		c.t.Fatalf("no %s runs", role)
	}
	program := older[0].Args[0]
	if !strings.HasPrefix(program, "/var/lib/ciao/") {
		c.t.Fatalf("the %s runs %s, and not the cluster's own copy: it has crashed", role, program)
	}
	script := fmt.Sprintf("#!/bin/sh\n[ -f %q/\"$2\" ] && exec %q/ciao \"$@\"\nexec %[2]q/%s/ciao \"$@\"\n", c.chosen, c.bin, firstRelease)
	require.NoError(c.t, os.WriteFile(filepath.Join(c.chosen, role), nil, 0o644))
	require.NoError(c.t, os.WriteFile(program+".next", []byte(script), 0o755))
	require.NoError(c.t, os.Rename(program+".next", program))
	machinetest.Kill(c.t, older...)
	machinetest.Eventually(c.t, "the newer "+role+" runs", time.Minute, func() bool {
		return len(older) == len(machinetest.Find(c.t, func(p machinetest.Process) bool { return daemon(p) && p.Args[0] == c.bin+"/ciao" }))
	})
	c.runOn("after the upgrade of the " + role)
}

func (c *mixed) runOn(when string) {
	c.t.Helper()
	if runs := c.until("instances take commands "+when, sameRuns); runs != c.runs {
		c.t.Errorf("instances were started again %s: at %q, and before at %q", when, runs, c.runs)
	}
}

// managesInstances is what works between the versions, with the command of either.
func (c *mixed) managesInstances() {
	c.t.Helper()
	c.do("stop and delete", "ciao logs spare && $OLD/ciao stop instance spare --wait && ciao delete instance spare --wait && $OLD/ciao list instances")
}

// works wants the networks whole when all daemons are new.
func (c *mixed) works() {
	c.t.Helper()
	c.until("all nodes are new", newerNodes)
	c.until("instances reach each other by name", "ciao exec web-1 -- timeout 5 wget -qO- http://web-2/hostname && ciao exec web-2 -- timeout 5 wget -qO- http://web-1/hostname")
	c.do("create another", "ciao create instance web --name fresh --wait")
	c.until("it is reached", "ciao exec web-1 -- timeout 5 wget -qO- http://fresh")
	c.runOn("in the end")
}

func (c *mixed) until(what, line string) string {
	c.t.Helper()
	return c.do(what, within(120, line))
}

// do runs a line as the tenant blue. $OLD has the programs of the first release.
func (c *mixed) do(what, line string) string {
	c.t.Helper()
	begun := time.Now()
	said, err := c.shell(line)
	c.t.Logf("%s: %v\n%s", what, time.Since(begun).Round(time.Millisecond), said)
	if err != nil {
		state, _ := c.shell("ciao list nodes; ciao list cncis; ciao list instances; find /var/lib/ciao/singlevm -name '*.log' | xargs tail -n 8")
		c.t.Fatalf("%s: %v\n%s", what, err, state)
	}
	return string(said)
}

func (c *mixed) shell(line string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, "bash", "-c", `eval "$(singlevm env 2>/dev/null)"; PATH=$NEW:$PATH; `+line)
	command.Env = append(os.Environ(), "PATH="+c.bin+":"+os.Getenv("PATH"), "NEW="+c.bin, "OLD="+filepath.Join(c.bin, firstRelease))
	// Without a place for images, setup goes on without VMs and asks no mirror for packages.
	command.Env = append(command.Env, image.CacheVariable+"="+os.DevNull)
	command.WaitDelay = time.Second
	return command.CombinedOutput()
}
