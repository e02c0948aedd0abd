package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// countingProject's programs number their lines, and say how many they printed when they stop. web
// is replaced by new instances; db keeps its instance, and gets a new container.
const countingProject = `
name: home
x-counting: &counting
  image: ciao-busybox:local
  environment: {VERSION: "%d"}
  command:
    - sh
    - -c
    - read run </proc/sys/kernel/random/uuid; trap stop=1 TERM; n=0;
      until [ "$$stop" ]; do n=$$((n+1)); echo $$run $$n; sleep 0.05; done; echo $$run end $$n
services:
  web: {<<: *counting, scale: 2}
  db: {<<: *counting, volumes: ["data:/data"]}
volumes: {data: }
`

// TestMachineLogCollector runs syslog-ng with the file in examples/monitoring. It must get every
// line of a project through updates, a move, killed daemons, its own restart and the project's end.
func TestMachineLogCollector(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t, unpackSyslogNG) {
		return
	}
	h := newHardware(t, "", "2", "")
	c := newCollector(h)
	runs := 0
	deploy := func(version int) {
		h.write(fmt.Sprintf(countingProject, version))
		h.ciao(h.arguments("up", "-d", "--wait")...)
		runs += 3
	}
	stop := c.start()
	deploy(1)
	deploy(2)
	c.await(runs, 3)
	stop()

	deploy(3) // these come and go while nothing collects
	deploy(4)
	h.ciao("move", "home-db-1", "--tenant", "blue", "--wait")
	runs++
	machinetest.Kill(t, h.daemon("launcher")...)
	c.start()
	c.await(runs, 3)
	if repeated, _ := c.check(runs, 3); repeated > 0 {
		t.Logf("%d lines were repeated after the collector's restart", repeated)
	}

	machinetest.Kill(t, h.daemon("controller")...)
	h.poll("the controller is back", func() error { return h.command("list", "instances").Run() })
	deploy(5)
	c.await(runs, 3)
	if machinetest.Kill(t, machinetest.Find(t, machinetest.Words("ciao", "logs"))...) != 1 {
		t.Error("the collector does not run exactly one command")
	}
	h.ciao(h.arguments("down")...)
	c.await(runs, 0)
	if got := strings.Count(h.ciao(h.arguments("logs", "--previous")...), " end "); got != runs {
		t.Errorf("after down, the project's logs have the ends of %d runs, want %d", got, runs)
	}
}

func unpackSyslogNG(t *testing.T) {
	if said, err := exec.CommandContext(t.Context(), "env", "LIBRARIES=yes", "../../internal/tree/unpack-package", "syslog-ng-core").CombinedOutput(); err != nil {
		t.Fatalf("unpack syslog-ng: %v\n%s", err, said)
	}
}

// collector is syslog-ng with all its files in one directory.
type collector struct {
	hardware
	files string
}

func newCollector(h hardware) collector {
	c := collector{h, h.TempDir()}
	key := h.ciao("create", "api-key", "collector", "--role", "member", "--valid-for", "90d")
	variables := fmt.Sprintf("CIAO_API_KEY=%s\nCIAO_CONTROLLER=%s\nCIAO_CA_CERT_FILE=%s\n", key, singlevm.HostAddress, paths.UserCA())
	require.NoError(h, os.WriteFile(filepath.Join(c.files, "ciao.env"), []byte(variables), 0o600))
	example, err := os.ReadFile("../../examples/monitoring/syslog-ng.conf")
	require.NoError(h, err)
	moved := strings.NewReplacer("/etc/syslog-ng", c.files, "/var/lib/syslog-ng", c.files, "/var/log/ciao", c.files).Replace(string(example))
	require.NoError(h, os.WriteFile(filepath.Join(c.files, "conf"), []byte("@version: current\n"+moved), 0o600))
	return c
}

func (c collector) start() (stop func()) {
	command := exec.Command("sh", "-ec", `
		root=$0/syslog-ng-core
		export PATH="$0:$PATH" LD_LIBRARY_PATH="$(find "$root" -name '*.so.*' -printf '%h:')"
		exec "$root/usr/sbin/syslog-ng" --foreground --stderr --no-caps -f "$PWD/conf" -R "$PWD/persist" -p "$PWD/pid" -c "$PWD/control" \
			--module-path "$(find "$root" -name libafprog.so -printf %h)"`, c.programs)
	command.Dir, command.Stdout, command.Stderr = c.files, os.Stderr, os.Stderr
	require.NoError(c, command.Start())
	stop = sync.OnceFunc(func() { require.NoError(c, errors.Join(command.Process.Signal(syscall.SIGTERM), command.Wait())) })
	c.Cleanup(stop)
	return stop
}

func (c collector) await(runs, running int) {
	c.Helper()
	c.poll("the collector has every line", func() error { _, err := c.check(runs, running); return err })
}

// check wants the lines of so many runs without a gap, and the ends of all but the running ones.
func (c collector) check(runs, running int) (repeated int, err error) {
	counts, ends := map[string]int{}, map[string]bool{}
	for _, service := range []string{"home-web", "home-db"} {
		text, err := os.ReadFile(filepath.Join(c.files, "blue", service+".log"))
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(string(text)) {
			words := strings.Fields(line) // time, instance, run, [end,] number
			if len(words) < 4 {
				return 0, fmt.Errorf("the line %q is cut off", line)
			}
			run := words[2]
			switch n, err := strconv.Atoi(words[len(words)-1]); {
			case err != nil, n > counts[run]+1, words[3] == "end" && n != counts[run]:
				return 0, fmt.Errorf("the line %q follows number %d", line, counts[run])
			case words[3] == "end":
				ends[run] = true
			case n <= counts[run]:
				repeated++
			default:
				counts[run] = n
			}
		}
	}
	if len(counts) != runs || len(ends) != runs-running {
		err = fmt.Errorf("it has %d runs and %d ends, want %d and %d", len(counts), len(ends), runs, runs-running)
	}
	return repeated, err
}
