package cli

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// TestDevelopmentVMWebProject types the manual's walk-through of a web project with a file watcher
// and SQLite. The mount has the options of earlier releases until a restart.
func TestDevelopmentVMWebProject(t *testing.T) {
	// Not parallel: the page passes no --hostip, and other tests have their own data directories,
	// so they could choose the same address.
	p := build(t)
	t.Cleanup(func() { p.call("", "delete", "--all") })
	page, err := os.ReadFile("../../docs/use/ccloudvm.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)<!-- typed by "+t.Name()+": [^\n]*\n```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 4 {
		t.Fatalf("the page has %d blocks for this test, want: create, serve, request, edit", len(blocks))
	}
	create, serve, request, edit := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]
	shell := func(script string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
		cmd.Dir = p.dir
		cmd.Env = append(os.Environ(), "XDG_DATA_HOME="+p.home, "PATH="+filepath.Dir(p.path)+":"+os.Getenv("PATH"), "no_proxy=*")
		return cmd
	}
	// until repeats a block until it prints what its comment promises.
	until := func(script string) {
		t.Helper()
		_, want, _ := strings.Cut(script, "# → ")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		for {
			out, err := shell(script).CombinedOutput()
			if err == nil && strings.Contains(string(out), strings.TrimSpace(want)) {
				return
			}
			if want == "" || wait.Sleep(ctx, time.Second) != nil {
				t.Fatalf("%s\nended with %v:\n%s", script, err, out)
			}
		}
	}

	until(create)
	p.dir = filepath.Join(p.dir, "notes")
	if os.Geteuid() == 0 {
		until("chown -R 1000 .") // as the page tells root
	}
	p.must("run", "--", "sudo", "sed", "-i", "s/cache=mmap,directio/cache=none/", "/etc/fstab")
	p.must("restart")
	p.sharesMemory()

	server := shell(serve)
	server.Stdout, server.Stderr, server.WaitDelay = t.Output(), t.Output(), time.Second
	require.NoError(t, server.Start())
	t.Cleanup(func() { server.Wait() })
	until(request)
	until(edit)
	if out := p.must("status", "-f", "{{range .mounts}}{{.file_events}}{{end}}"); out != "on\n" {
		t.Errorf("file events are %q", out)
	}
}

// sharesMemory checks SQLite and mmap in the mounted working directory.
func (p *binary) sharesMemory() {
	t := p.t
	script, err := os.ReadFile("testdata/shared_memory.py")
	require.NoError(t, err)
	mapped := filepath.Join(p.dir, "mapped")
	require.NoError(t, os.WriteFile(mapped, []byte("----- and host"), 0o666))
	require.NoError(t, os.Chmod(mapped, 0o666))
	if out := p.must("run", "--", "python3", "-c", string(script)); out != "wal\n90\nok\n" {
		t.Errorf("three processes that insert 30 rows each: %q", out)
	}
	if got, err := os.ReadFile(mapped); string(got) != "guest and host" {
		t.Errorf("after a write to the guest's mapping, the host reads %q, %v", got, err)
	}
}
