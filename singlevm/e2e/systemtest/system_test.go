package systemtest

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

func TestSystemDebian12(t *testing.T) {
	require.Release(t)
	system(t, "bookworm")
}
func TestSystemDebian13(t *testing.T) {
	require.Release(t)
	system(t, "trixie")
}
func TestSystemDebianUnstable(t *testing.T) {
	require.Release(t)
	system(t, "sid")
}

// system is the first hour of a user, on a clean machine.
func system(t *testing.T, suite string) {
	require.Guest(t)
	t.Parallel()
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: suite, Packages: installedPackages(suite), MemoryMiB: 3500,
		Change: sharing(checkout(t), suite),
	}), t: t}
	m.run("see the system", "uname -r; systemctl --version | head -1; . /etc/os-release; echo $PRETTY_NAME; grep -m1 'model name' /proc/cpuinfo; cat /sys/module/apparmor/parameters/enabled")
	m.run("clone the sources", clone)
	m.run("make deps", "cd ciao && make -o build deps")
	m.Reboot(t) // so that what is compared was seen after a boot both times
	before := m.look()

	m.run("make singlevm", "cd ciao && make -o build singlevm")
	m.run("singlevm doctor", "cd ciao && sudo bin/singlevm doctor")
	m.run("singlevm setup --ingress", "cd ciao && sudo bin/singlevm setup --ingress")
	m.ciao("create service shop --workload web --host shop.localhost --wait")
	m.ciao("create instance web --name web --instances 2 --wait")
	m.ciao("create instance process --name bare --wait")
	if virtualises(m.Description.Accelerator, suite) {
		m.ciao("create instance tiny --name machine --wait")
	}
	m.works("at first")
	m.Reboot(t)
	m.run("the underlay had no default route during the boot",
		`systemctl show --value -p ExecMainExitTimestampMonotonic ciao-underlay | grep -vx 0 && ip route | grep '^unreachable 198.51.100.0/24'`)
	m.run("singlevm wait", "cd ciao && sudo bin/singlevm wait")
	m.works("after a reboot")
	m.CutPower(t)
	m.works("after a power cut")
	m.run("upgrade Docker", upgrade)
	m.works("after an upgrade of Docker")

	m.run("singlevm cleanup", "cd ciao && sudo bin/singlevm cleanup")
	if diff := cmp.Diff(before, m.look()); diff != "" {
		t.Errorf("cleanup did not leave the machine as it was (-before +after):\n%s", diff)
	}
	m.run("root owns nothing in the user's home", `! sudo find ~ -uid 0 | grep .`)
	m.run("make clean", "cd ciao && make clean && [ ! -e bin ]")
}

// sharing gives a guest a directory, and takes virtualisation from it where that is no good. An
// emulated guest gets one processor, because several wait for each other on a busy host.
func sharing(directory, suite string) func(*qemu.Machine) {
	return func(d *qemu.Machine) {
		d.Shares = []qemu.Share{{Tag: "checkout", Path: directory, ReadOnly: true}}
		if d.Accelerator.Kind != qemu.KVM {
			d.VCPUs = 1
		}
		if !virtualises(d.Accelerator, suite) {
			d.Accelerator = d.Accelerator.WithoutNesting()
		}
	}
}

// virtualises says whether virtual machines can run in a guest. Virtualisation that is emulated by
// QEMU 7.2 often stops kernels newer than Debian 12's; and an emulator that is emulated itself
// needs ten minutes for what takes it three seconds.
func virtualises(a qemu.Accelerator, suite string) bool {
	return a.Kind == qemu.KVM || suite == "bookworm"
}

// sharedDirectory returns a new directory that a guest's users can read.
func sharedDirectory(t *testing.T) string {
	t.Helper()
	directory := t.TempDir()
	require.NoError(t, os.Chmod(directory, 0o755))
	return directory
}

// mountShare mounts the directory of [sharing] in the guest.
const mountShare = "sudo mount -t 9p -o trans=virtio,version=9p2000.L,msize=1048576,ro checkout /mnt"

// clone gives a user of the guest a clean clone. The programs in it are built on this machine,
// and `make -o build` takes them as they are.
const clone = mountShare + ` &&
	tar -b 1000 -xf /mnt/ciao.tar && sudo install /mnt/test /usr/local/bin/systemtest && ` + provide

// provide gives the guest the image tiny as this machine made it: there it would take minutes.
const provide = "sudo mkdir -p " + image.Provided + "/built && sudo cp -r /mnt/tiny/. " + image.Provided + "/built/"

// tiny copies the image tiny into a directory of its own below another.
func tiny(t *testing.T, directory string) {
	t.Helper()
	store, err := image.Open("")
	require.NoError(t, err)
	made, err := store.Tiny(t.Context(), nil)
	require.NoError(t, err)
	handOver(t, filepath.Dir(made.Disk), directory)
}

// handOver copies a built image to where [provide] takes it from.
func handOver(t *testing.T, from, directory string) {
	t.Helper()
	require.NoError(t, os.CopyFS(filepath.Join(directory, "tiny", filepath.Base(from)), os.DirFS(from)))
}

// checkout is a clean clone of the committed sources with programs built from them, and beside it
// this test's own program and the image tiny.
func checkout(t *testing.T) string {
	t.Helper()
	directory := sharedDirectory(t)
	self, err := os.Executable()
	require.NoError(t, err)
	sources, err := filepath.Abs("../../..")
	require.NoError(t, err)
	for _, words := range [][]string{
		{"git", "clone", "-q", "--depth=1", "file://" + sources, directory + "/ciao"},
		{"make", "-C", directory + "/ciao", "build", "bin/testmachine"},
		{"tar", "-C", directory, "-cf", directory + "/ciao.tar", "ciao"}, // single files take a guest minutes
		{"cp", self, directory + "/test"},
	} {
		if said, err := exec.CommandContext(t.Context(), words[0], words[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(words, " "), err, said)
		}
	}
	tiny(t, directory)
	return directory
}

// machine is a guest in which a user works.
type machine struct {
	*vmtest.Machine
	t     *testing.T
	state string // commands that describe the cluster when a step fails
}

// stepLimit bounds one command of the user.
const stepLimit = 40 * time.Minute

// run runs a line and tells how long it took; the test ends if it fails.
func (m *machine) run(what, line string) string {
	m.t.Helper()
	said, ok := m.try(what, line)
	if !ok {
		m.t.FailNow()
	}
	return said
}

// try is run for what others do not depend on: the test fails and goes on.
func (m *machine) try(what, line string) (said string, ok bool) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), stepLimit)
	defer cancel()
	began := time.Now()
	said, err := m.Run(ctx, line)
	m.t.Logf("%s: %v\n%s", what, time.Since(began).Round(time.Second), said)
	if err == nil {
		return said, true
	}
	m.t.Errorf("%s: %v\n%s", what, err, m.diagnose())
	return said, false
}

// diagnose returns the state and the logs of the guest. It has its own deadline, because the step's
// may have passed.
func (m *machine) diagnose() string {
	ctx, cancel := context.WithTimeout(m.t.Context(), 5*time.Minute)
	defer cancel()
	said, _ := m.Run(ctx, `uptime; systemctl --failed --no-legend; sudo journalctl --no-pager -n 40 -p warning
		sudo journalctl --no-pager -n 20 -u docker; sudo journalctl --no-pager -n 100 -u 'ciao-*'
		`+m.state)
	return said
}

// asBlue begins a line that uses the cluster as tenant blue.
const asBlue = `cd ciao && eval "$(sudo bin/singlevm env)" && export PATH=$PWD/bin:$PATH && `

// ciao runs a command as tenant blue.
func (m *machine) ciao(words string) string {
	m.t.Helper()
	return m.run("ciao "+words, asBlue+"ciao "+words)
}

// upgrade does what the packages of Docker and containerd do at the end of an upgrade.
const upgrade = "sudo systemctl restart containerd docker"

// works waits until all instances run and reach each other, and the route is served. The states
// that the cluster reports are not enough, because they may be stale.
func (m *machine) works(when string) {
	m.t.Helper()
	m.try("all instances run "+when, asBlue+`works() {
			ciao exec web-1 -- wget -T 9 -qO- http://web-2 && ciao exec bare -- sh -c 'echo a process' || return
			`+routeServes("shop.localhost", "shop")+` || return
			for machine in $(ciao list instances -f '{{if eq .kind "vm"}}{{index .addresses 0}}{{end}}'); do
				ciao exec web-2 -- nc -w 9 "$machine" 22 </dev/null | grep -a SSH || return
			done
			[ -z "$(ciao list instances -f '{{.state}}' | grep -vx active)" ]
		}
		for i in $(seq 200); do said=$(works 2>&1) && exit 0; sleep 1; done; echo "$said"; ciao list instances; sudo bin/singlevm status; exit 1`)
}

// dumpVariable names the file into which [TestDump] writes.
const dumpVariable = "CIAO_SYSTEMTEST_DUMP"

// look is what the guest has that a cluster could leave behind.
func (m *machine) look() (dump machinetest.Dump) {
	m.t.Helper()
	m.run("wait for the Docker Engine, whose network belongs to the machine", "sudo docker info >/dev/null")
	said := m.run("look at the machine", "sudo "+dumpVariable+"=/var/tmp/dump /usr/local/bin/systemtest -test.run '^TestDump$' >/dev/null && sudo cat /var/tmp/dump && sudo rm /var/tmp/dump")
	if err := json.Unmarshal([]byte(said), &dump); err != nil {
		m.t.Fatalf("read what the machine has: %v", err)
	}
	return dump
}

// TestDump runs in the guest, and writes what it has.
func TestDump(t *testing.T) {
	file := os.Getenv(dumpVariable)
	if !filepath.IsAbs(file) {
		require.NotApplicable(t, "this runs in the guests of the other tests")
	}
	text, err := json.Marshal(machinetest.Take(t))
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	require.NoError(t, err)
}
