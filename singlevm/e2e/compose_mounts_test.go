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
)

const mountsProject = `
x-shell: &shell {image: "ciao-busybox:local", command: sh, tty: true, stdin_open: true, stop_grace_period: 0s}
services:
  app: {<<: *shell, volumes: ["./var/data:/data", "./state.json:/state.json"]}
  backup: {<<: *shell, volumes: [".:/src:ro"], dns: 127.0.0.2}
  many: {<<: *shell, volumes: [MOUNTS]}
`

// Shells with terminals share written paths through different mounts, and one has 64 mounts.
func TestMachineComposeMounts(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	defer cancel()
	s := &shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}
	s.must("setup", "--nodes", "2")
	p := composeProject{s, "mounts", filepath.Join(t.TempDir(), "mounts")}
	write := func(name, text string) {
		name = filepath.Join(p.directory, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, []byte(text), 0o644))
	}
	prints := func(service, script, want string) {
		t.Helper()
		got := s.ciao("compose", "-p", p.name, "exec", "-T", service, "sh", "-c", script)
		if got = strings.Join(strings.Fields(got), " "); got != want {
			t.Errorf("%s: %s printed %q, want %q", service, script, got, want)
		}
	}
	var mounts []string
	for n := range 64 {
		write(fmt.Sprintf("many/%d/file", n), "x")
		mounts = append(mounts, fmt.Sprintf(`"./many/%d:/m/%[1]d:ro"`, n))
	}
	write("compose.yaml", strings.Replace(mountsProject, "MOUNTS", strings.Join(mounts, ", "), 1))
	write("state.json", "")
	p.compose("up")
	prints("many", "cat /m/*/file | wc -c", "64")
	prints("many", "echo kept > /own", "")
	write("many/7/file", "edited")
	p.compose("restart", "many")
	prints("many", "cat /own /m/7/file", "kept edited")
	prints("app", "echo rows > /data/table; echo state > /state.json", "")
	prints("backup", "cat /src/var/data/table /src/state.json; ping -c 1 app > /dev/null && echo reached", "rows state reached")
	if logs := s.ciao("compose", "-p", p.name, "logs", "app"); !strings.Contains(logs, "# ") && !strings.HasSuffix(logs, "#") {
		t.Errorf("the log has no prompt: %q", logs)
	}

	write("state.json", "edited")
	write("var/data/dump", "restored")
	p.compose("down", "app", "backup")
	p.compose("up")
	p.compose("cp", filepath.Join(p.directory, "var/data")+"/.", "app:/data")
	prints("backup", "cat /src/var/data/table /src/state.json /src/var/data/dump", "rows state restored")
	s.cleanup()
}
