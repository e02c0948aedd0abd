package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// The writer numbers its writes across two volumes. Its large file never settles, so every pause
// has to copy it.
const pausedWriter = `
name: writer
workloads:
- name: writer
  %s
  command: [/bin/sh, -c, 'head -c 200000000 /dev/zero >/a/large; while :; do i=$((i+1)); echo $i >>/a/log; echo $i >>/b/log; touch /a/large; sleep 0.02; done']
  stop_grace: 1s
  requirements: {vcpus: 0.5, memory_mib: 512}
  volumes: [{target: /a, size_mib: 256}, {target: /b, size_mib: 16}]
  snapshot: {before: [touch, /b/locked], after: [rm, /b/locked], max_pause: %s}
services:
- {name: writer, workload: writer, count: 1, update: {stable: 0s}}
`

// TestMachinePause takes snapshots of a container and of a process, and kills the launcher in a
// pause.
func TestMachinePause(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	defer cancel()
	s := &shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}
	s.must("setup", "--nodes", "1")
	s.blue = s.user(singlevm.OperatorName).ForTenant("blue")
	manifest := filepath.Join(t.TempDir(), "writer.yaml")
	for _, kind := range []string{"container", "process"} {
		keys := "kind: " + kind
		if kind == "container" {
			keys += "\n  image: ciao-busybox:local"
		}
		apply := func(maxPause string) string {
			text := strings.ReplaceAll(fmt.Sprintf(pausedWriter, keys, maxPause), "writer", kind)
			require.NoError(t, os.WriteFile(manifest, []byte(text), 0o600))
			s.ciao("apply", "-f", manifest, "--wait")
			i := s.instances(kind)[0]
			return fmt.Sprint(i.ID, i.Generation, i.Restarts)
		}
		run, name := apply("10m"), kind+"-1"
		writes := func() {
			t.Helper()
			s.poll("the writer runs, and its hook has unlocked it", func() error {
				const script = `n=$(wc -l </b/log) && test ! -e /b/locked && until [ $(wc -l </b/log) -gt $n ]; do sleep 0.1; done`
				return s.command("exec", name, "--", "sh", "-c", script).Run()
			})
		}
		writes()
		if apply("20m") != run {
			t.Errorf("%s: an edit of snapshot has restarted the instance", kind)
		}

		node := paths.Launcher()
		found := func(pattern string) []string { names, _ := filepath.Glob(node + pattern); return names }
		earlier, launchers := len(found("/volumes/.snapshots/*")), s.daemon("launcher")
		if len(found("/instances/*")) == 0 {
			t.Fatalf("%s has no instances", node)
		}
		finish := s.start("", "create", "snapshot", kind, "--instance", name, "--wait")
		machinetest.Eventually(t, "the pause, or its end", settleLimit, func() bool {
			return len(found("/instances/*/paused")) > 0 || len(found("/volumes/.snapshots/*")) > earlier
		})
		t.Logf("%s: killing the launcher with %d instances paused", kind, len(found("/instances/*/paused")))
		machinetest.Kill(t, launchers...)
		finish(0)
		writes()

		id := s.ciao("show", "snapshot", kind, "-f", "{{.id}}")
		logs := map[bool]string{} // by whether it is that of /a
		for _, files := range found("/volumes/.snapshots/" + id + "/*/files") {
			text, err := os.ReadFile(files + "/log")
			require.NoError(t, err)
			_, err = os.Stat(files + "/locked")
			logs[err != nil] = string(text)
		}
		if rest, prefix := strings.CutPrefix(logs[true], logs[false]); !prefix || logs[false] == "" || strings.Count(rest, "\n") > 1 {
			t.Errorf("%s: the snapshot has %d and %d writes", kind, strings.Count(logs[true], "\n"), strings.Count(logs[false], "\n"))
		}
		if left := found("/volumes/.new-*"); len(left) > 0 || apply("20m") != run {
			t.Errorf("%s: the instance was restarted, or the kill has left %v", kind, left)
		}
	}
	s.cleanup()
}
