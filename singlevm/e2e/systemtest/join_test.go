package systemtest

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/lan"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// The versions of the two packages, and of the programs in them.
const (
	olderVersion = "1.0.0"
	newerVersion = "1.0.1"
)

// member is a guest that becomes a machine of the cluster.
type member struct {
	*machine
	number int
	suite  string
	ufw    bool
	before machinetest.Dump
}

func (m *member) name() string    { return fmt.Sprint("node-", m.number) }
func (m *member) address() string { return fmt.Sprint("10.88.0.", m.number) }
func (m *member) mac() string     { return fmt.Sprintf("52:54:00:00:00:%02x", m.number) }

// TestSystemJoin follows docs/operate/machines.md in three clean guests. They install the package
// and become a cluster, in which two tenants' containers and VMs reach their own and nobody else's.
// That holds through an upgrade and a reboot of each, which for one is a power cut in the middle of
// its upgrade. Nothing is left when they have left.
func TestSystemJoin(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	// VMs run on the machines with Debian 12: see virtualises.
	all := []*member{{number: 1, suite: "trixie", ufw: true}, {number: 2, suite: "bookworm"}, {number: 3, suite: "bookworm"}}
	first, others := all[0], all[1:]
	files, wire := packed(t), t.TempDir()
	var network sync.WaitGroup
	t.Cleanup(network.Wait)
	network.Go(func() { lan.Network{Dir: wire}.Serve(t.Context()) })
	sideBySide(t, "boot and install", all, func(m *member) {
		m.boot(t, files, wire)
		m.run(m.name()+" installs the package", "cd "+olderVersion+" && sudo apt install -y ./ciao_*.deb")
	})

	join := regexp.MustCompile(`sudo ciao join \S+ \S+`).FindString(first.run("ciao init", "sudo ciao init --address "+first.address()))
	if join == "" {
		t.Fatal("ciao init does not say how others join")
	}
	sideBySide(t, "join", others, func(m *member) { m.run(m.name()+" joins", join) })
	c := cloud{t: t, terminal: first}
	for _, m := range all {
		c.machines = append(c.machines, m.address())
	}
	c.populate(others[0].name(), others[1].name())
	runs := c.probe("at first")

	// In this order a launcher is newer than its controller, and then one is older.
	for _, m := range []*member{others[0], first} {
		m.upgrade()
		c.awaitNode(m.name(), newerVersion)
		after := c.probe("after the upgrade of " + m.name())
		if diff := cmp.Diff(runs, after); diff != "" {
			t.Errorf("instances did not run on through the upgrade of %s (-before +after):\n%s", m.name(), diff)
		}
		runs = after
	}

	sideBySide(t, "reboot", others, func(m *member) {
		if m == others[0] {
			m.Reboot(t)
			return
		}
		m.enter()
		m.try(m.name()+" is half upgraded when its power fails", "sudo dpkg --unpack "+newerVersion+"/ciao_*.deb")
		m.CutPower(t)
		m.upgrade()
	})
	c.awaitNode(others[1].name(), newerVersion)
	c.probe("after a reboot of the others")
	first.Reboot(t)
	c.probe("after a reboot of the first")

	c.unpin()
	for _, m := range others {
		m.leave()
	}
	c.probe("on the last machine")
	c.empty()
	c.deleteImages()
	first.leave()
	sideBySide(t, "compare", all, func(m *member) {
		if diff := cmp.Diff(m.before, m.look()); diff != "" {
			t.Errorf("%s is not as it was (-before +after):\n%s", m.name(), diff)
		}
		m.try(m.name()+" removes the package", "[ ! -e /etc/ciao ] && [ ! -e /var/lib/ciao ] && sudo apt remove -y ciao")
	})
}

// upgrade installs the newer package.
func (m *member) upgrade() {
	m.t.Helper()
	m.enter()
	m.try(m.name()+" is upgraded", "cd "+newerVersion+" && sudo apt install -y ./ciao_*.deb && dpkg -s ciao | grep -x 'Status: install ok installed'")
	m.try("the daemons of "+m.name()+" run the new program", patiently(newProgram))
}

// newProgram succeeds if each daemon runs the installed file.
const newProgram = `for unit in /etc/systemd/system/ciao-*.service; do
	sudo test /proc/"$(systemctl show --value -p MainPID "${unit##*/}")"/exe -ef /usr/bin/ciao || exit; done`

// sideBySide takes a step on several machines at once. A fatal failure ends only its own goroutine,
// so the test ends here. Subtests would not do: a guest goes with the test that booted it.
func sideBySide(t *testing.T, what string, members []*member, step func(*member)) {
	t.Helper()
	t.Logf("%d machines %s", len(members), what)
	var group sync.WaitGroup
	var done atomic.Int32
	for _, m := range members {
		group.Go(func() { step(m); done.Add(1) })
	}
	group.Wait()
	if int(done.Load()) < len(members) {
		t.FailNow()
	}
}

// firewall lets only the test in: ciao opens its own ports.
const firewall = `sudo ufw allow 22/tcp && sudo ufw --force enable`

// boot makes the machine as its operator has it before ciao: with a name, an address, perhaps a
// firewall, and the downloaded files.
func (m *member) boot(t *testing.T, files, wire string) {
	own, peer := lan.Sockets(wire, m.number)
	m.machine = &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: m.suite, Packages: installedPackages(m.suite), MemoryMiB: 2500,
		Change: func(d *qemu.Machine) {
			sharing(files, m.suite)(d)
			d.NICs = append(d.NICs, qemu.NIC{MAC: m.mac(), Wire: &qemu.Wire{Own: own, Peer: peer}})
		},
	}), t: t}
	m.run(m.name()+" gets its name and address", fmt.Sprintf(`sudo sh -ec '
		echo "127.0.1.1 %[1]s" >>/etc/hosts
		echo %[1]s >/etc/hostname
		echo "preserve_hostname: true" >/etc/cloud/cloud.cfg.d/99-name.cfg
		printf "[Match]\nMACAddress=%[2]s\n[Network]\nAddress=%[3]s/24\n" >/etc/systemd/network/05-lan.network'`, m.name(), m.mac(), m.address()))
	m.run(m.name()+" gets the files", mountShare+` &&
		cp -r /mnt/packages/. . && cp /mnt/tiny/*/*.qcow2 disk.qcow2 && sudo install /mnt/test /usr/local/bin/systemtest`)
	if m.ufw {
		m.run(m.name()+" gets a firewall", firewall)
	}
	m.Reboot(t) // so that what is compared was seen after a boot both times
	m.run(m.name()+" is itself", patiently(fmt.Sprintf(`uname -n | grep -x %s && ip -o address | grep -F %s/`, m.name(), m.address())))
	if m.ufw {
		m.try("the firewall is on", "sudo ufw status | grep -x 'Status: active'")
	}
	m.before = m.look()
}

// enter connects anew, because a nested VM may have made the guest reboot.
func (m *member) enter() {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), stepLimit)
	defer cancel()
	client, err := guest.Wait(ctx, m.Access)
	require.NoError(m.t, err)
	m.Client.Close()
	m.Client = client
}

// leave uses force after a failure, so that the test still sees what is left.
func (m *member) leave() {
	m.t.Helper()
	m.enter()
	if _, ok := m.try(m.name()+" leaves", "sudo ciao leave"); !ok {
		m.try(m.name()+" leaves by force", "sudo ciao leave --force")
	}
}

// packed is [checkout] with a .deb of each version in packages/VERSION.
func packed(t *testing.T) string {
	t.Helper()
	directory := checkout(t)
	for _, version := range []string{olderVersion, newerVersion} {
		buildPackage(t, "HEAD", version, filepath.Join(directory, "packages", version, "ciao_"+version+".deb"))
	}
	return directory
}
