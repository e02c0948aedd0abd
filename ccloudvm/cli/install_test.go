package cli

import (
	"bufio"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// installing is a project whose install logs the branches that it has run on. It is slow only when
// the lock file has changed.
const installing = `version: 1
inherits: debian-12
project:
  guest_only: [deps, .venv]
  up:
    - mkdir -p deps .venv; cat branch >> deps/log; cat branch >> .venv/pyvenv.cfg
    - cmp -s uv.lock deps/lock || { sleep 6; cp uv.lock deps/lock; }
`

// TestDevelopmentVMInstalls follows the cached installs of a project through branches, worktrees
// and lock files.
func TestDevelopmentVMInstalls(t *testing.T) {
	require.Slow(t)
	require.Command(t, "git")
	for name, flags := range map[string][]string{"mount": nil, "copy": {"--copy"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := build(t)
			t.Cleanup(func() { p.call("", "delete", "--all", "--force") })
			p.dir = t.TempDir()
			const commit = `; git add -A; git -c user.name=a -c user.email=a@example.com commit -qm next`
			p.onHost(`git init -qb main app; cd app; printf %s "$0" > ccloudvm.yaml; echo main > branch; echo 1 > uv.lock
printf 'deps\n.venv\n' > .gitignore; touch removed`+commit, installing)
			main := filepath.Join(p.dir, "app")
			p.dir = main
			sees := func(want string, caches bool, more ...string) {
				t.Helper()
				args := append(append([]string{"run", "--rm", "--trust"}, flags...), more...)
				out := p.must(append(args, "--", "sh", "-c", "cat deps/log; echo /; cat .venv/pyvenv.cfg; ls removed 2> /dev/null; echo job >> deps/log")...)
				if got := strings.Join(strings.Fields(out), " "); got != want || caches != strings.Contains(p.said, "caching the installed") {
					t.Fatalf("got %q, want %q and caching=%t", got, want, caches)
				}
			}
			sees("main / main removed", true)
			sees("main main / main main removed", false)

			p.onHost(`git worktree add -qb topic ../second; cd ../second; echo topic > branch; rm removed` + commit)
			p.dir = filepath.Join(main, "../second")
			// A virtual environment cannot move. The mount of the repository makes another machine.
			sees("main topic / topic", name == "mount")
			p.onHost("echo 2 > uv.lock")
			earlier := map[string]string{"mount": "main topic", "copy": "main"}[name]
			sees(earlier+" topic / topic", true)
			sees(earlier+" topic topic / topic topic", false)

			p.dir = main
			p.onHost("echo 2 > uv.lock")
			sees("main main / main removed", true) // only the topic has a layer with this lock file
			sees("main / main removed", true, "-e", "TOKEN=secret")

			// A killed checkpoint leaves the guest paused or unmounted, until the next command.
			p.onHost("echo 3 > uv.lock")
			up := exec.CommandContext(t.Context(), p.path, append([]string{"up"}, flags...)...)
			up.Dir, up.Env = p.dir, append(os.Environ(), "XDG_DATA_HOME="+p.home)
			require.NoError(t, up.Start())
			p.onHost(`timeout 600 sh -c 'until [ -e "$0"/instances/app/$1 ] && ls "$0"/layers/*/memory 2> /dev/null; do sleep 0.01; done' "$0" "$1"`,
				filepath.Join(p.home, "ccloudvm"), state.CheckpointingFile)
			require.NoError(t, up.Process.Kill())
			up.Wait()
			if out := p.must("run", "--", "cat", "uv.lock", "deps/lock"); out != "3\n3\n" || strings.Contains(p.must("snapshot", "list"), "checkpoint") {
				t.Errorf("after a killed checkpoint: %q", out)
			}
			p.prune()
			p.must("restart")
			p.must("run", "--", "cmp", "uv.lock", "deps/lock")
		})
	}
}

// BenchmarkInstall compares a second `run --rm` in a Vite project with the first one's install.
func BenchmarkInstall(b *testing.B) {
	d := newDeveloper(b)
	d.generate(`npx -y create-vite@9.4.1 app --template react --no-interactive; cd app; npm install --package-lock-only --no-audit
git init -qb main; git add .; git -c user.name=a -c user.email=a@example.com commit -qm first`)
	var requests atomic.Int32
	registry := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		requests.Add(1)
		r.SetURL(&url.URL{Scheme: "https", Host: "registry.npmjs.org"})
	}})
	defer registry.Close()
	d.env = append(d.env, "NPM_CONFIG_REGISTRY="+registry.URL)
	// once returns how long the run and its install took.
	once := func() (all, install float64) {
		cmd := exec.CommandContext(b.Context(), d.path, "run", "--rm", "--image", "build", "--", "test", "-e", "node_modules/vite")
		cmd.Dir, cmd.Env = d.dir, slices.Concat(os.Environ(), d.env, []string{"XDG_DATA_HOME=" + d.home})
		stderr, err := cmd.StderrPipe()
		require.NoError(b, err)
		began, installing := time.Now(), time.Time{}
		require.NoError(b, cmd.Start())
		for lines := bufio.NewScanner(stderr); lines.Scan(); b.Log(lines.Text()) {
			if strings.Contains(lines.Text(), "$ npm install") {
				installing = time.Now()
			} else if strings.Contains(lines.Text(), "caching the installed") {
				install = time.Since(installing).Seconds()
			}
		}
		require.NoError(b, cmd.Wait())
		return time.Since(began).Seconds(), install
	}
	took := map[string][]float64{}
	for b.Loop() {
		d.onHost(fmt.Sprint("git checkout -qb round", len(took["install-s"]))) // no layer serves it yet
		_, install := once()
		requests.Store(0)
		second, _ := once()
		took["install-s"], took["second-s"] = append(took["install-s"], install), append(took["second-s"], second)
		took["second/install"] = append(took["second/install"], second/install)
		took["second-requests"] = append(took["second-requests"], float64(requests.Load()))
	}
	report(b, took)
}
