package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// TestDevelopmentVMProject works on examples/project, from a fresh clone to a second worktree.
func TestDevelopmentVMProject(t *testing.T) {
	require.Slow(t)
	// Not parallel: tests with other data directories could choose the same addresses.
	require.Command(t, "git")
	p := build(t)
	if packages.Chromium() == "" {
		require.Lack(t, "browser", "Chromium is not installed (`singlevm install --browser` installs it)")
	}
	t.Cleanup(func() { p.call("", "delete", "--all") })
	top := p.dir
	require.NoError(t, os.CopyFS(top+"/origin", os.DirFS("../../examples/project")))
	p.onHost(`cd origin; git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qm first
git clone -q . "../my notes"`)
	up := func() string { return strings.TrimSpace(p.must("up", "--image", "build")) }

	p.dir = top + "/my notes"
	site := up()
	browse(t, site, "<h1>My notes</h1>")
	answer, err := http.PostForm(site, url.Values{"text": {"buy milk"}})
	require.NoError(t, err)
	answer.Body.Close()
	const row = "<li>buy milk</li>"

	if code, _ := p.call("", "suspend"); code != exitState || !strings.Contains(p.said, "flask (pid ") {
		t.Errorf("suspend with a running server: exit code %d", code)
	}
	if again := up(); again != site || !strings.Contains(p.said, "already running") {
		t.Errorf("a repeated up prints %q, want %s and the same server", again, site)
	}
	p.onHost("sed -i 's/My notes/Our notes/' app.py") // it saves by renaming
	awaitPage(t, site, "<h1>Our notes</h1>")

	p.must("down")
	if born, _ := exec.CommandContext(t.Context(), "stat", "-c", "%W", p.dir).Output(); string(born) != "0\n" {
		require.NoError(t, os.Rename(p.dir, top+"/moved")) // only birth times identify it
		p.dir = top + "/moved"
	}
	browse(t, up(), row)

	p.onHost("git worktree add -q ../second")
	p.dir = top + "/second"
	browse(t, up(), "<h1>My notes</h1>\n<ul></ul>")
	if !strings.Contains(p.said, "using a cached set-up") {
		t.Error("the second worktree was set up from scratch")
	}
	browse(t, site, "<h1>Our notes</h1>\n<ul>"+row)

	p.must("run", "--", "sudo", "umount", "__pycache__")
	p.onHost("sed -i s/--reload/--wrong/ ccloudvm.yaml")
	if code, out := p.call("", "up"); code != exitGuest || out != "" || !strings.Contains(p.said, "No such option") {
		t.Errorf("up with a server that fails: exit code %d, output %q", code, out)
	}
	p.must("run", "--", "mountpoint", "__pycache__") // up has repaired it
}

// onHost runs a shell script in the working directory.
func (p *binary) onHost(script string, args ...string) {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "sh", append([]string{"-ec", script}, args...)...)
	cmd.Dir, cmd.Env = p.dir, append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// browse opens a page in Chromium, once, and checks its document.
func browse(t *testing.T, site, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, packages.Chromium(), "--headless", "--no-sandbox", "--disable-gpu", "--user-data-dir="+t.TempDir(),
		"--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*", "--dump-dom", site)
	if page, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(page), want) {
		t.Fatalf("%q lacks %q: %v\n%s", site, want, err, page)
	}
}

// awaitPage requests a page until it has the text.
func awaitPage(t *testing.T, site, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	client := http.Client{Timeout: time.Minute}
	for page := []byte(nil); !strings.Contains(string(page), want); {
		if wait.Sleep(ctx, time.Second) != nil {
			t.Fatalf("%s lacks %q:\n%s", site, want, page)
		}
		if answer, err := client.Get(site); err == nil {
			page, _ = io.ReadAll(answer.Body)
			answer.Body.Close()
		}
	}
}

// BenchmarkProject compares up in a second clone with a cached create that mounts the directory,
// unpacking in guest_only with the guest's disk, and a repeated up of a web server with run.
// The project's mount is virtiofs, and that of create is 9p.
func BenchmarkProject(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	p.withVirtiofsd()
	write := func(up string) {
		text := "version: 1\nvm: {mounts: [{path: ., virtiofs: true}]}\nproject: {guest_only: [modules], up: [" + up + "]}\n"
		require.NoError(b, os.WriteFile(filepath.Join(p.dir, "ccloudvm.yaml"), []byte(text), 0o644))
	}
	cached := func(args ...string) float64 {
		seconds := p.timed(args...)
		if !strings.Contains(p.said, "using a cached set-up") || strings.Contains(p.said, "so it boots") {
			b.Fatalf("%s did not start from a RAM snapshot", args[0])
		}
		return seconds
	}
	took := map[string][]float64{}
	compare := func(name string, seconds float64, baseline string, its float64) {
		for unit, value := range map[string]float64{name + "-s": seconds, baseline + "-s": its, name + "/" + baseline: seconds / its} {
			took[unit] = append(took[unit], value)
		}
	}
	p.must("create", "debian-12", "--mount", "path-project,none,"+p.dir)
	p.must("delete", "--all")
	write("")
	p.must("up")
	for b.Loop() {
		p.must("delete", "--all")
		p.dir = b.TempDir()
		// With the same tag, the machine fits the same RAM snapshot.
		created := cached("create", "debian-12", "--mount", "path-project,none,"+p.dir)
		p.must("delete", "--all")
		write("")
		compare("clone", cached("up"), "create", created)
	}
	p.must("run", "--", "sh", "-ec", `mkdir /dev/shm/files; cd /dev/shm/files
head -c 10000K /dev/zero | split -a 4 -b 1K; tar -cf ~/files.tar .; rm -r "$PWD"`)
	for round := range b.N {
		compare("guest-only", p.unpack(fmt.Sprint("modules/", round)), "disk", p.unpack(fmt.Sprint("/var/tmp/", round)))
	}
	write("python3 -m http.server 8000 &")
	p.must("up")
	for range 5 * b.N {
		compare("up", p.timed("up"), "run", p.timed("run", "--", "true"))
	}
	report(b, took)
}

// unpack returns the seconds that the guest takes to unpack ~/files.tar into a new directory.
func (p *binary) unpack(dir string) float64 {
	const script = `mkdir "$0"; sync; begun=$(date +%s%N); tar -xf ~/files.tar -C "$0"; echo $(($(date +%s%N) - begun))`
	nanoseconds, err := strconv.ParseFloat(strings.TrimSpace(p.must("run", "--", "sh", "-ec", script, dir)), 64)
	require.NoError(p.t, err)
	return nanoseconds / 1e9
}
