package systemtest

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestSystemUpgradeDebian13 runs a service, a Compose project and an edge's containers under the
// last release, and takes them through a package upgrade, updates and a reboot. The service has a
// route and a security group. An edge member is a whole cluster, so one guest is enough.
func TestSystemUpgradeDebian13(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	t.Parallel()
	printed, err := exec.CommandContext(t.Context(), "../../../internal/version/print").Output()
	require.NoError(t, err)
	version := strings.TrimSpace(string(printed)) // apt must take it for an upgrade
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: "trixie", Packages: installedPackages("trixie"), MemoryMiB: 3500,
		Change: sharing(upgradeFiles(t, version), "trixie"),
	}), t: t, state: memberState}
	h := &host{machine: m, data: rand.Text()}
	h.installLastRelease()
	h.deploy()
	h.route()
	h.verify("under the last release")
	h.upgrade(version)
	h.restartLauncher()
	h.Reboot(t)
	h.verify("after a reboot")
	h.try("replace db", compose("WEB=2 DB=2", "up")+" && "+compose("", "exec -T db sh -c '[ $REVISION = 2 ]'"))
	h.expect("the volumes' data is intact in the new db", projectPort, h.data, "named/data", "image/data")
	h.try("leave the edge, and remove the package", leaveEdge)
}

// The published ports: those in testdata/upgrade, and that of the first edge container.
const (
	servicePort = 8080
	projectPort = 8081
	edgePort    = 8090
)

// guestAddress is the one that QEMU's user network gives a guest.
const guestAddress = "10.0.2.15"

// upgradeFiles returns a directory with testdata/upgrade, old.deb and new.deb.
func upgradeFiles(t *testing.T, version string) string {
	t.Helper()
	directory := sharedDirectory(t)
	require.NoError(t, os.CopyFS(filepath.Join(directory, "files"), os.DirFS("testdata/upgrade")))
	old, err := os.ReadFile(lastReleasePackage(t))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "old.deb"), old, 0o644))
	buildPackage(t, "HEAD", version, filepath.Join(directory, "new.deb"))
	return directory
}

// host is an edge member whose cluster also has the tenant blue.
type host struct {
	*machine
	data   string // content of the project's files
	guests int    // number of edge containers
}

// memberState is reported when a step fails.
const memberState = `sudo ciao list nodes; sudo ciao list cncis; sudo ciao --admin list instances -o wide; sudo ciao edge list
	sudo ciao --admin list events | tail -n 30; sudo docker ps -a
	sudo ciao show ingress; sudo ciao --admin list routes`

// compose returns a command for the project, with variables for its file.
func compose(variables, words string) string {
	return "sudo env -C shop " + variables + " ciao --admin --tenant blue compose " + words
}

func (h *host) installLastRelease() {
	h.t.Helper()
	h.run("the system is Debian 13 with systemd and cgroup v2", `. /etc/os-release && echo "$PRETTY_NAME" && [ "$VERSION_ID" = 13 ] &&
		sudo docker info -f 'Docker {{.ServerVersion}}, cgroup v{{.CgroupVersion}} by {{.CgroupDriver}}' | grep 'v2 by systemd'`)
	h.run("install the last release", mountShare+" && cp -r /mnt/files/. . && sudo apt-get install -qq /mnt/old.deb && ciao --version | grep -F "+lastVersion)
	h.run("import the images", `mkdir -p box/{bin,srv} && mkdir -m 1777 box/tmp && cp /bin/busybox box/bin/ && box/bin/busybox --install box/bin &&
		tar -cf box.tar -C box --owner 0 --group 0 . && sudo docker import box.tar box:local && sudo docker import -c 'VOLUME /srv/image' box.tar db:local`)
}

// createEdge offers a CPU for each container; the guest has only one.
const createEdge = "sudo ciao edge create --cpus 4 " + guestAddress

func (h *host) deploy() {
	h.t.Helper()
	h.run("create an edge and a tenant", createEdge+" && sudo ciao create tenant blue")
	h.run("create the service", as("blue")+"apply -f hello.yaml --wait")
	h.run("create the project", compose("", "up"))
	h.run("write its data", compose("", "exec -T db sh -c 'echo "+h.data+" | tee /srv/named/data /srv/image/data /srv/data'"))
}

// upgrade follows docs/operate/upgrade.md, and then replaces one of the project's two containers,
// so that the project has one of each release.
func (h *host) upgrade(version string) {
	h.t.Helper()
	before := h.containers()
	h.run("upgrade the package", "sudo ciao store backup --keys before-upgrade.backup && sudo apt-get install -qq /mnt/new.deb")
	h.try("the daemons run the new program", h.eventually(newProgram+"\nsudo ciao list nodes -f '{{.state}} {{.version}}' | grep -Fx 'ready "+version+"'"))
	h.try("the package has man pages", "dpkg -L ciao | grep -x /usr/share/man/man1/ciao.1.gz")
	h.verify("after the upgrade")
	h.stillRun("the upgrade", before)

	h.try("repeat edge create", createEdge)
	h.try("repeat apply", as("blue")+"apply -f routed.yaml --wait")
	h.try("repeat compose up", compose("", "up"))
	h.stillRun("repeating the commands with the new release", before)

	h.try("replace web", compose("WEB=2", "up")+" && "+compose("", "exec -T web sh -c '[ $REVISION = 2 ]'"))
	h.expect("the new web reaches the old db", projectPort, h.data, "data")
}

// verify checks the service, the project's data and the edge's containers, and adds one of those.
func (h *host) verify(when string) {
	h.t.Helper()
	h.expect("the service answers "+when, servicePort, "hello", "")
	h.verifyRoute(when)
	h.expect("the project's data is intact "+when, projectPort, h.data, "named/data", "image/data", "data")
	for i := range h.guests {
		h.expect(fmt.Sprintf("the member hosts guest-%d %s", i, when), edgePort+i, fmt.Sprint("guest-", i), "")
	}
	h.try("the service and the project are ready "+when, h.eventually(
		`ready=$(`+as("blue")+`list services -f '{{.name}} {{.ready}}' | sort | xargs); echo "$ready"; [ "$ready" = "hello 2 shop-db 1 shop-web 1" ]`))

	name, port := fmt.Sprint("guest-", h.guests), edgePort+h.guests
	run := fmt.Sprintf(`sudo ciao edge run --name %[1]s --memory 64 -p %[2]d:80 box:local sh -c 'echo %[1]s >/tmp/index.html; exec httpd -f -h /tmp'`, name, port)
	if _, ok := h.try("the member accepts "+name+" "+when, run); ok {
		h.guests++
		h.expect(name+" answers", port, name, "")
	}
	h.try("the member lists its containers "+when, h.eventually(
		fmt.Sprintf(`sudo ciao edge list -f '{{.state}}' | grep -cx active | grep -x %d`, h.guests)))
}

// eventually repeats a line until it succeeds. It gives up sooner once a step has failed, because
// later steps often fail for the same reason.
func (h *host) eventually(line string) string {
	if h.t.Failed() {
		return within(120, line)
	}
	return within(900, line)
}

// expect waits until each path at a published port serves want.
func (h *host) expect(what string, port int, want string, paths ...string) {
	h.t.Helper()
	var checks []string
	for _, path := range paths {
		checks = append(checks, fmt.Sprintf(`got=$(curl -fsS -m 20 http://%s:%d/%s); echo "/%[3]s: $got"; [ "$got" = %s ] || exit`, guestAddress, port, path, want))
	}
	h.try(what, h.eventually(strings.Join(checks, "\n")))
}

// containers returns a line for each running container. A replacement or restart changes it.
func (h *host) containers() []string {
	h.t.Helper()
	said := h.run("list the containers", `sudo docker inspect -f '{{.Name}} {{.Id}} {{.State.StartedAt}}' $(sudo docker ps -q)`)
	return strings.Split(strings.TrimSpace(said), "\n")
}

func (h *host) stillRun(step string, before []string) {
	h.t.Helper()
	after := h.containers()
	for _, container := range before {
		if !slices.Contains(after, container) {
			h.t.Errorf("%s has replaced or restarted the container %s", step, container)
		}
	}
}

// leaveEdge fails if a file, unit, container, volume or the ingress remains.
const leaveEdge = `sudo ciao edge exit --force && sudo apt-get remove -qq ciao &&
	left=$(sudo docker ps -aq; sudo docker volume ls -q; ls -d /etc/ciao /var/lib/ciao /run/ciao /etc/systemd/system/ciao-* 2>/dev/null
		pgrep -ax ciao-ingress; ss -Hltn 'sport = 80') && echo "$left" && [ -z "$left" ]`
