package cli

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestDevelopmentVMKeepsWork puts a project's VM through a lost key, a full disk and SIGTERM.
func TestDevelopmentVMKeepsWork(t *testing.T) {
	require.Slow(t)
	p := build(t)
	t.Cleanup(func() { p.call("", "delete", "--all") })
	const file = "version: 1\ninherits: debian-12\nvm: {disk_gib: 8}\nproject: {up: ['python3 -m http.server 8000 &']}\n"
	require.NoError(t, os.WriteFile(filepath.Join(p.dir, "ccloudvm.yaml"), []byte(file), 0o644))
	p.must("up", "--trust")
	shell := func(script string) string { return p.must("run", "--", "sh", "-ec", "cd; "+script) }

	shell("rm -r .ssh; mkdir dotfiles; ln -s dotfiles .ssh; chmod 777 .")
	if out := shell("ls -A dotfiles"); out != "" {
		t.Errorf("restoring the key wrote %q into the user's directory", out)
	}

	// Root also fills the reserved blocks.
	shell(`echo work > unsynced; sudo sh -c 'for size in 1G 128M 16M 1M 64K 4K; do
			while fallocate -l $size /fill$((n += 1)); do :; done; done'`)
	remedy := regexp.MustCompile("is full.*`.*ccloudvm (edit .*)`")
	code, _ := p.call("", "up")
	advice := remedy.FindStringSubmatch(p.said)
	if code != exitGuest || advice == nil || !strings.Contains(p.must("status"), advice[0]) {
		t.Fatal("up and status do not both report the full disk")
	}

	process, err := qemu.Attach(strings.TrimSpace(p.must("status", "-f", "{{.directory}}")))
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(process.PID, syscall.SIGTERM))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	require.NoError(t, process.Wait(ctx))
	require.Eventually(t, "the shutdown is recorded", func() bool { return strings.Contains(p.must("ls"), "shut down cleanly") })

	p.must(strings.Fields(advice[1])...)
	if out := p.must("up") + p.must("status"); !strings.HasPrefix(out, "http://") || remedy.MatchString(out) {
		t.Errorf("after the remedy: %s", out)
	}
	shell(`timeout 120 sh -c "until systemctl is-active -q systemd-resolved; do sleep 1; done"`)
	if out := shell("cat unsynced"); out != "work\n" {
		t.Errorf("a file written before SIGTERM contains %q", out)
	}
}
