package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// standIns gives the test machine its own /dev, which it otherwise shares with the host, and a disk
// with films. The devices have the numbers of /dev/zero.
const standIns = `
mkdir /run/dev
mount -t tmpfs -o mode=755 dev /run/dev
cp -ax /dev/. /run/dev
for below in pts shm; do mount --bind /dev/$below /run/dev/$below; done
cd /run/dev
mkdir -p dri serial/by-id
for device in dri/renderD128 ttyUSB7 example0; do rm -f $device; mknod -m 660 $device c 1 5; chgrp 107 $device; done
ln -s ../../ttyUSB7 serial/by-id/usb-Example_Stick-if00
mount --move /run/dev /dev

mkdir /tmp/disk /tmp/media
mount -t tmpfs -o nosuid,nodev disk /tmp/disk
mkdir /tmp/disk/films /tmp/disk/recordings
echo feature >/tmp/disk/films/one.mkv
mount --bind /tmp/disk /tmp/media
`

const homeProject = `
name: home
x-shell: &shell {image: "ciao-busybox:local", command: sleep 9999, stop_grace_period: 0s, restart: unless-stopped}
services:
  films:
    <<: *shell
    user: "1000:1000"
    group_add: ["107"]
    devices: ["/dev/dri:/dev/dri"]
    volumes: ["config:/config", "/tmp/media/films/:/media:ro,z"]
  recorder:
    <<: *shell
    volumes: [{type: bind, source: /tmp/media/recordings, target: /recordings}]
    develop: {watch: [{path: src, action: sync, target: /app}]}
  radio:
    <<: *shell
    devices: ["/dev/serial/by-id/usb-Example_Stick-if00:/dev/ttyACM0"]
    volumes: ["/run/udev:/run/udev:ro"]
volumes: {config: }
`

// hardware is a Compose project on a cluster with stand-ins for a disk and devices.
type hardware struct{ composeProject }

func newHardware(t *testing.T, prepare, nodes, project string) hardware {
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	t.Cleanup(cancel)
	h := hardware{composeProject{&shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}, "home", t.TempDir()}}
	h.shell(prepare)
	h.must("setup", "--nodes", nodes)
	h.write(project)
	return h
}

func (h hardware) write(project string) {
	require.NoError(h, os.WriteFile(filepath.Join(h.directory, "compose.yaml"), []byte(project), 0o644))
}

func (h hardware) shell(script string) string {
	h.Helper()
	got := h.run(exec.Command("sh", "-ec", script))
	if got.code != 0 {
		h.Fatalf("%s: %s", script, got.err)
	}
	return got.out
}

func (h hardware) prints(service, script, want string) {
	h.Helper()
	got := h.ciao(h.arguments("exec", "-T", service, "sh", "-c", script)...)
	if got = strings.Join(strings.Fields(got), " "); got != want {
		h.Errorf("%s: %s printed %q, want %q", service, script, got, want)
	}
}

func (h hardware) refuses(args []string, causes ...string) {
	h.Helper()
	got := h.run(h.command(args...))
	h.Logf("ciao %s:\n%s", strings.Join(args, " "), got.err)
	for _, cause := range causes {
		if got.code == 0 || !strings.Contains(got.err, cause) {
			h.Errorf("it exited with %d, want a refusal with %q", got.code, cause)
		}
	}
}

// grant gives blue a resource of the last node, and returns that node.
func (h hardware) grant(args ...string) string {
	h.Helper()
	nodes := strings.Fields(h.ciao("list", "nodes", "-f", "{{.hostname}}"))
	node := nodes[len(nodes)-1]
	h.ciao(append([]string{"create", "grant", "--tenant", "blue", "--node", node}, args...)...)
	return node
}

// A Compose file runs unedited with grants, and nothing that ciao does changes the granted files.
func TestMachineGrants(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	h := newHardware(t, standIns, "2", homeProject)
	node := h.grant("media", "--directory", "/tmp/media", "--writable")
	h.grant("video", "--device", "/dev/dri")
	h.grant("stick", "--device", "/dev/serial/by-id/usb-Example_Stick-if00")
	works := func() {
		t.Helper()
		h.prints("films", "cat /media/one.mkv; head -c 4 /dev/dri/renderD128 | wc -c", "feature 4")
		h.prints("radio", "head -c 4 /dev/ttyACM0 | wc -c; test ! -e /dev/dri", "4")
	}
	h.compose("up")
	works()
	h.compose("run", "--rm", "-T", "recorder", "sh", "-c", "echo news >/recordings/monday")
	h.ciao("create", "snapshot", "early", "--instance", "home-films-1", "--wait")
	h.shell("grep -q news /tmp/disk/recordings/monday; echo sequel >/tmp/disk/films/two.mkv")

	const checksum = `find /tmp/disk -printf '%p %m %U:%G %C@\n' -type f -exec sha256sum {} + | sort`
	before := h.shell(checksum)
	survived := func(what string) {
		t.Helper()
		if after := h.shell(checksum); after != before {
			t.Fatalf("%s has changed the granted files from\n%sto\n%s", what, before, after)
		}
		h.passed(what)
	}
	h.excludesOtherTenant()
	h.deletesThroughLink()
	survived("watch")

	h.write(strings.Replace(homeProject, "9999", "9998", 1))
	h.compose("up")
	h.compose("rollback", "--yes")
	h.write(homeProject)
	h.ciao("rollback", "instance", "home-films-1", "--to", "early", "--wait")
	survived("rollback")

	h.refuses([]string{"evacuate", node, "--with-data", "--wait", "--timeout", "10s"}, "grant")
	works()
	h.ciao("uncordon", node)
	survived("evacuation")

	machinetest.Kill(t, h.daemon("launcher")...)
	h.poll("the launcher is back", func() error { return h.command(h.arguments("exec", "-T", "recorder", "true")...).Run() })
	works()
	survived("a killed launcher")

	h.compose("stop")
	h.shell("umount /tmp/media; mv /dev/ttyUSB7 /dev/unplugged")
	h.refuses(h.arguments("up"), "/tmp/media", "mounted", "usb-Example_Stick-if00")
	h.shell(`test -z "$(ls -A /tmp/media)"; mount --bind /tmp/disk /tmp/media; mv /dev/unplugged /dev/ttyUSB7`)
	h.poll("the instance starts by itself", func() error { return h.command(h.arguments("exec", "-T", "recorder", "true")...).Run() })
	h.compose("up")
	works()
	survived("an unmounted disk")

	h.compose("down", "-v", "--folder-volumes", "--purge")
	survived("down")
	require.NoError(t, h.user("blue").DeleteSnapshots(h.ctx))
	h.ciao("delete", "repository", "copies")
	h.ciao("delete", "tenant", "blue")
	survived("delete tenant")

	h.tenant = "green"
	h.ciao("create", "grant", "media", "--tenant", "green", "--node", node, "--directory", "/tmp/media", "--writable")
	h.compose("up", "recorder")
	h.prints("recorder", "cat /recordings/monday", "news")
	h.cleanup()
	survived("cleanup with a running container")
}

// deletesThroughLink makes watch delete files, one of which a link places in the granted directory.
func (h hardware) deletesThroughLink() {
	h.prints("recorder", "mkdir /app; touch /app/own; ln -s /recordings /app/link", "")
	h.shell("cd " + h.directory + "; mkdir -p src/link src/absent; touch src/own src/link/monday src/absent/file")
	log, err := os.Create("/tmp/watch.log")
	require.NoError(h, err)
	defer log.Close()
	watch := h.command(h.arguments("watch", "--no-up", "recorder")...)
	watch.Stdout, watch.Stderr = log, log
	require.NoError(h, watch.Start())
	defer watch.Wait()
	defer watch.Process.Kill()
	awaits := func(text string) {
		h.shell("timeout 60 sh -c 'until grep -q " + text + " /tmp/watch.log; do sleep 0.1; done' || ! cat /tmp/watch.log >&2")
	}
	awaits("watching")
	h.shell("cd " + h.directory + "/src; rm own absent/file")
	awaits("deleted")
	h.shell("rm " + h.directory + "/src/link/monday")
	awaits("granted.directory")
	h.prints("recorder", "ls /app", "link")
}

// excludesOtherTenant gives green the same file, and a backup of blue's instance.
func (h hardware) excludesOtherTenant() {
	attach := []string{"create", "repository", "copies", "/tmp/copies", "--password-file", "/tmp/copies.key", "--admin", "--tenant"}
	h.ciao(append(attach, "blue")...)
	h.ciao("backup", "--instance", "home-films-1", "--wait")
	h.tenant = "green"
	defer func() { h.tenant = "" }()
	h.refuses(h.arguments("up"), "--tenant green --node NODE --device /dev/dri`", "--device /dev/serial/by-id/")

	h.shell("cp -a /tmp/copies /tmp/copied")
	attach[3] = "/tmp/copied"
	h.ciao(append(attach, "green")...)
	var backup string
	machinetest.Eventually(h, "green has the backup", time.Minute, func() bool {
		backup = h.ciao("list", "backups", "--limit", "1", "-f", "{{.name}}")
		return backup != ""
	})
	h.refuses([]string{"create", "instance", "--from", backup, "--name", "restored", "--wait"}, "grant")
	if got := h.ciao("list", "instances", "-f", "{{.name}}") + h.ciao("list", "grants", "-f", "{{.name}}"); got != "" {
		h.Errorf("green has %s", got)
	}
}

const exampleGPU = `
mkdir -p /etc/cdi
echo library >/tmp/libexample.so
cat >/etc/cdi/example.yaml <<END
cdiVersion: 0.6.0
kind: example.org/gpu
devices:
  - name: "0"
    containerEdits:
      deviceNodes: [{path: /dev/example0}]
      env: [EXAMPLE_GPU=variable]
      mounts: [{hostPath: /tmp/libexample.so, containerPath: /usr/lib/libexample.so, options: [ro, bind]}]
END
`

const modelProject = `
name: home
x-shell: &shell {image: "ciao-busybox:local", command: sleep 9999, stop_grace_period: 0s}
services:
  plain: *shell
  model:
    <<: *shell
    deploy: {resources: {reservations: {devices: [{count: 1, capabilities: [gpu]}]}}}
`

// A GPU reservation gets all that a CDI file describes. An engine without CDI fails the grant.
func TestMachineGrantedGPU(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	h := newHardware(t, standIns+exampleGPU, "1", modelProject)
	if !strings.Contains(h.shell("docker info --format '{{json .}}'"), "/etc/cdi") {
		node := h.ciao("list", "nodes", "-f", "{{.hostname}}")
		h.refuses([]string{"create", "grant", "gpu", "--tenant", "blue", "--node", node, "--device", "example.org/gpu=0"}, "CDI")
		return
	}
	// The engine gives the variable to the main process only.
	const injected = "xargs -0 </proc/1/environ | grep -o variable; cat /usr/lib/libexample.so; head -c 4 /dev/example0 | wc -c"
	h.grant("gpu", "--device", "example.org/gpu=0")
	h.compose("up", "model")
	h.prints("model", injected, "variable library 4")
	h.passed("the GPU")

	h.compose("stop", "model")
	h.shell("mv /tmp/libexample.so /tmp/libexample.so.2") // as an update of the driver does
	h.refuses(h.arguments("up", "model"), "generate its CDI file again")

	h.tenant = "green"
	h.refuses(h.arguments("up"), "GPU needs a grant")
	h.compose("up", "plain")
	h.prints("plain", injected, "0")
}
