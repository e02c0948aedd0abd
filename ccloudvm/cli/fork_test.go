package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestDevelopmentVMForkedApplication forks and rewinds a project with PostgreSQL in Docker and a
// web server.
func TestDevelopmentVMForkedApplication(t *testing.T) {
	require.Slow(t)
	require.Command(t, "busybox")
	d := newDeveloper(t)
	t.Cleanup(func() { d.call("", "delete", "--all", "--force") })
	d.dir += "/app"
	require.NoError(t, os.CopyFS(d.dir, os.DirFS("testdata/postgres")))
	d.onHost(`cp "$(command -v busybox)" "$0/postgres.tar" image; echo data > .gitignore
git init -qb main; git -c core.compression=0 add .; git -c user.name=a -c user.email=a@example.com commit -qm first`, d.mirror)
	const site = "http://localhost:8080"
	d.up(site, "--copy")
	awaitPage(t, site+"/?add", "Visits: 1")
	started := func(name string) string {
		return d.must("run", name, "--", "sh", "-c", "docker inspect -f '{{.State.Pid}} {{.State.StartedAt}}' app-db-1 app-web-1")
	}
	original := started("app")
	d.must("snapshot", "create", "--memory", "app", "seeded")

	d.must("clone", "app", "try", "--count", "3")
	urls := map[string]string{}
	for _, found := range regexp.MustCompile(`(try-\d) is running: (?:http://)?(\S+)`).FindAllStringSubmatch(d.said, -1) {
		urls[found[1]] = "http://" + found[2]
	}
	if len(urls) != 3 {
		t.Fatalf("the forks have the URLs %v", urls)
	}
	awaitPage(t, urls["try-2"]+"/?add", "Visits: 2")
	for name, visits := range map[string]string{"try-1": "1", "try-2": "2", "try-3": "1"} {
		awaitPage(t, urls[name], "Visits: "+visits)
		if got := started(name); got != original {
			t.Errorf("%s has restarted its containers: %q, was %q", name, got, original)
		}
	}
	awaitPage(t, site, "Visits: 1")

	d.must("run", "try-3", "--", "git", "-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "--allow-empty", "-qm", "forked")
	if code, _ := d.call("", "delete", "try-3"); code != exitState {
		t.Errorf("a fork with an unfetched commit was deleted: exit code %d", code)
	}
	d.onHost(`XDG_DATA_HOME=$0 git fetch try-3; git log try-3/main | grep forked`, d.home)

	d.must("run", "app", "--", "git", "-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "--allow-empty", "-qm", "attempt")
	d.onHost(`XDG_DATA_HOME=$0 git fetch app`, d.home)
	d.must("run", "app", "--", "docker", "exec", "app-db-1", "psql", "-U", "postgres", "-c", "drop table visits")
	d.must("snapshot", "restore", "app", "seeded")
	awaitPage(t, site+"/?add", "Visits: 2")
	if got := started("app"); got != original {
		t.Errorf("the restore has restarted the containers: %q, was %q", got, original)
	}
	d.onHost(`XDG_DATA_HOME=$0 git fetch app; git log app/ccloudvm-before-restore-main | grep attempt`, d.home)
	d.must("delete", "app")
	d.prune()
	awaitPage(t, urls["try-1"]+"/?add", "Visits: 2")
}

// TestDevelopmentVMForks covers identities, mounts, throw-away forks and interruptions.
func TestDevelopmentVMForks(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p := build(t)
	t.Cleanup(func() { p.call("", "delete", "--all") })
	p.onHost(`mkdir src; echo host > src/file; printf '%s\n' 'version: 1' 'inherits: debian-12' "$0" > vm.yaml`, `per_fork: [{run: 'echo $CCLOUDVM_NAME >> /run/forks'}]`)
	src := filepath.Join(p.dir, "src")
	p.must("create", "./vm.yaml", "--mount", src+":/src")
	sh := func(name, script string) string {
		return strings.Join(strings.Fields(p.must("run", name, "--", "sh", "-c", script)), " ")
	}
	refused := func(want string, args ...string) {
		t.Helper()
		if code, _ := p.call("", args...); code != exitState || !regexp.MustCompile(want).MatchString(p.said) {
			t.Errorf("exit code %d, want a refusal with %q", code, want)
		}
	}

	sh("vm", "sudo systemd-run --unit reader sh -c 'exec sleep 9999 < /src/file'; echo first > /dev/shm/word")
	refused(`in use by sleep .* --disk-only`, "clone", "vm", "a")
	refused(`in use by sleep .* leave out --memory`, "snapshot", "create", "--memory", "vm")
	if left := p.must("snapshot", "list", "vm", "-f", "{{.name}}") + p.must("ls", "-f", "{{.name}}"); left != "vm\n" {
		t.Errorf("after refusals: %q", left)
	}
	p.must("clone", "vm", "disk", "--disk-only")
	sh("vm", "sudo systemctl stop reader")

	p.must("snapshot", "create", "--memory", "vm", "first")
	p.must("clone", "vm", "a")
	p.must("clone", "a", "b", "--count", "2")
	seen := map[string]string{}
	for _, name := range []string{"vm", "a", "b-1", "b-2"} {
		for id := range strings.FieldsSeq(sh(name, "cat /etc/machine-id /proc/sys/kernel/random/boot_id; hostname; cut -d' ' -f2 /etc/ssh/*25519_key.pub; od -An -N8 -tx8 /dev/urandom")) {
			if seen[id] != "" {
				t.Errorf("%s and %s share %s", seen[id], name, id)
			}
			seen[id] = name
		}
	}
	p.must("delete", "a", "b-2")
	if got := sh("b-1", "cat /dev/shm/word /src/file /run/forks"); got != "first host a b-1" {
		t.Errorf("a fork of a fork has %q", got)
	}
	p.must("copy", "b-1:/run/forks", "forks") // over SSH, with the new host key

	sh("vm", "echo second > /dev/shm/word")
	for from, want := range map[string]string{"vm": "second\n", "vm:first": "first\n"} {
		if got := p.must("run", "--rm", "--from", from, "--", "sh", "-c", "cat /dev/shm/word; echo job > /dev/shm/word"); got != want {
			t.Errorf("a throw-away fork of %s has %q", from, got)
		}
	}
	p.must("unmount", "vm", src)
	p.must("snapshot", "restore", "vm", "first")
	if got := sh("vm", "cat /dev/shm/word; for tag in $(cat /sys/bus/virtio/drivers/9pnet_virtio/*/mount_tag); do sudo mount -t 9p -o trans=virtio $tag /mnt; ls /mnt; sudo umount /mnt; done"); got != "first" {
		t.Errorf("after a restore, with a mount that was removed since: %q", got)
	}

	for _, signal := range []os.Signal{os.Interrupt, os.Kill} {
		clone := exec.CommandContext(t.Context(), p.path, "clone", "b-1", "late")
		clone.Env = append(os.Environ(), "XDG_DATA_HOME="+p.home)
		require.NoError(t, clone.Start())
		p.onHost(`timeout 600 sh -c 'until [ -s "$0"/snapshots/*/memory ]; do sleep 0.005; done' "$0"`, filepath.Join(p.home, "ccloudvm/instances/b-1"))
		require.NoError(t, clone.Process.Signal(signal))
		clone.Wait()
		if got := sh("b-1", "cat /dev/shm/word /src/file"); got != "first host" {
			t.Errorf("after %v, the original has %q", signal, got)
		}
	}
	refused("was not completed", "start", "late")
	p.must("delete", "late", "vm")
	p.prune()
	for _, args := range [][]string{{"restart", "b-1"}, {"start", "disk"}} {
		if p.must(args...); sh(args[1], "hostname; cat /src/file") != args[1]+" host" {
			t.Errorf("%s boots without its name or its mount", args[1])
		}
	}
}

// BenchmarkFork forks a guest with 1 GiB in use. It compares the pause with a save by QEMU alone,
// eight forks with one, and a throw-away fork of a snapshot with a plain `run --rm`.
func BenchmarkFork(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	p.must("create", "debian-12", "--name", "small")
	p.must("snapshot", "create", "--memory", "small", "saved")
	p.must("quit", "small")
	p.must("create", "debian-12", "--name", "vm", "--mem", "2G")
	p.must("run", "vm", "--", "sh", "-c", "sudo mount -t tmpfs -o size=1G none /mnt; head -c 1M /dev/urandom > /tmp/part; for i in $(seq 1024); do echo /tmp/part; done | xargs cat > /mnt/full")
	layout := state.Layout{State: filepath.Join(p.home, "ccloudvm")}
	once := func(from ...string) float64 {
		return p.timed(append(append([]string{"run", "--rm"}, from...), "--", "true")...)
	}
	once("--from", "small:saved")
	took := map[string][]float64{}
	note := func(name string, value float64) float64 {
		took[name] = append(took[name], value)
		return value
	}
	for b.Loop() {
		for range 5 {
			note("from/plain", note("from-s", once("--from", "small:saved"))/note("plain-s", once("debian-12")))
		}
		bare := note("bare-pause-s", pauseOf(b, layout, func() { bareSave(b, layout) }))
		var one float64
		note("pause/bare", note("pause-s", pauseOf(b, layout, func() { one = note("one-s", p.timed("clone", "vm", "one")) }))/bare)
		p.must("delete", "one")
		note("eight/one", note("eight-s", p.timed("clone", "vm", "eight", "--count", "8"))/one)
		for i := range 8 {
			p.must("delete", fmt.Sprint("eight-", i+1))
		}
	}
	report(b, took)
}

// pauseOf returns for how many seconds work has paused the instance vm.
func pauseOf(b *testing.B, layout state.Layout, work func()) float64 {
	monitor, err := qemu.Dial(b.Context(), layout.Socket("vm", state.StatusSocket))
	require.NoError(b, err)
	defer monitor.Close()
	paused := make(chan time.Duration)
	go func() {
		var stopped time.Time
		for event := range monitor.Events() {
			if e, _ := event.(qemu.Other); e.Name == "STOP" {
				stopped = e.Time()
			} else if e.Name == "RESUME" {
				paused <- e.Time().Sub(stopped)
				return
			}
		}
	}()
	work()
	return (<-paused).Seconds()
}

func bareSave(b *testing.B, layout state.Layout) {
	monitor, err := qemu.Dial(b.Context(), layout.Socket("vm", state.CommandSocket))
	require.NoError(b, err)
	defer monitor.Close()
	file, err := os.Create(layout.File("vm", "bare"))
	require.NoError(b, err)
	defer os.Remove(file.Name())
	defer file.Close()
	require.NoError(b, monitor.Save(b.Context(), file))
	require.NoError(b, monitor.Continue(b.Context()))
}

// prune prunes the test's home, and spares the images that all tests share.
func (p *binary) prune() {
	p.t.Helper()
	own := *p
	own.env = append(slices.Clip(p.env), "XDG_CACHE_HOME="+p.t.TempDir(), "CCLOUDVM_CACHE=")
	own.must("prune")
}
