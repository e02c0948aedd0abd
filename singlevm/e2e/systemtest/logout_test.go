package systemtest

import (
	"context"
	"encoding/json"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestSystemLogoutAndReboot checks that systemd never cuts the power of an ordinary user's
// development VM.
func TestSystemLogoutAndReboot(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	t.Parallel()
	const suite = "bookworm"
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: suite, Packages: []string{"qemu-system-x86", "qemu-utils"}, Change: sharing(sectorInstance(t), suite),
	}), t: t, state: "systemd-cgls --no-pager /user.slice; sudo sh -c 'cd ~owner/.local/share/ccloudvm/instances/vm && tail *.log run.json'"}
	m.run("add a user without sudo", mountShare+` && sudo install /mnt/ccloudvm /usr/local/bin &&
		sudo useradd -m owner && sudo cp -r .ssh /mnt/sector /mnt/instance.json ~owner && sudo chown -R owner: ~owner`)
	const (
		create = `mkdir -p $vm; mv instance.json $vm; truncate -s 2048 $vm/seed.iso
			qemu-img create -q -f qcow2 -F raw -b ~/sector $vm/disk.qcow2 1G; `
		// The guest has no SSH server, so start is interrupted once it has booted.
		start = `rm -f $vm/console.log; ccloudvm start vm &
			until grep -qs '^@' $vm/console.log; do kill -0 $!; sleep 1; done; kill $!; wait; `
		runs     = `ccloudvm ls; ccloudvm ls -f '{{.state}}' | grep -x running; if grep signal $vm/supervisor.log; then exit 1; fi; `
		shutDown = `ccloudvm ls; ccloudvm ls | grep 'stopped.*shut down cleanly'; rm $vm/supervisor.log; `
	)
	m.session("start the VM", create+start)
	m.session("it survives a logout by default", runs)
	m.run("make logouts kill after the reboot", "echo KillUserProcesses=yes | sudo tee -a /etc/systemd/logind.conf")
	m.Reboot(t)
	m.session("the reboot has shut it down", shutDown+start)

	const loggedOut = "while loginctl list-sessions | grep -qw owner; do sleep 1; done"
	m.run("wait for the logout", loggedOut)
	m.session("the logout has shut it down", shutDown+"ccloudvm doctor | grep 'loginctl enable-linger'")

	m.run("follow doctor's advice", "sudo loginctl enable-linger $(id -u owner)")
	m.session("doctor sees that", start+"ccloudvm doctor | grep 'linger is on'")
	m.run("wait for the logout", loggedOut)
	m.session("it survives a logout with lingering", runs)
	m.Reboot(t)
	m.session("the reboot has shut it down in its own scope", shutDown)
}

// session logs in as the VM's owner, runs a script, and logs out.
func (m *machine) session(what, script string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), stepLimit)
	defer cancel()
	access := m.Access
	access.User, access.Booted = "owner", true
	client, err := guest.Wait(ctx, access)
	require.NoError(m.t, err)
	defer client.Close()
	said, err := (&vmtest.Machine{Client: client}).Run(ctx, `set -eu; echo "session $XDG_SESSION_ID"; vm=~/.local/share/ccloudvm/instances/vm; `+script)
	m.t.Logf("%s:\n%s", what, said)
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", what, err, m.diagnose())
	}
}

// sectorInstance returns a directory with ccloudvm, and the record and image of a VM. Its guest is
// only a boot sector, because it may be emulated twice.
func sectorInstance(t *testing.T) string {
	t.Helper()
	directory := sharedDirectory(t)
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", directory, "../../../ccloudvm/cmd/ccloudvm")
	if said, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build ccloudvm: %v\n%s", err, said)
	}
	vmtest.PowerButtonSector(t, filepath.Join(directory, "sector"))
	key, err := guest.GenerateKey("vm")
	require.NoError(t, err)
	record, err := json.Marshal(state.Record{
		Version: 1, Name: "vm", User: "owner", HostKey: key.PublicLine, Accelerator: "tcg", Complete: true,
		Address: netip.MustParseAddr("127.0.0.2"), Image: image.Image{Disk: "/home/owner/sector", Format: "raw"},
		Spec: ccloudvm.Spec{VM: ccloudvm.VM{MemMiB: 128, CPUs: 1, DiskGiB: 1, Ports: []ccloudvm.Port{{Host: ccloudvm.DefaultSSHHostPort, Guest: ccloudvm.SSHPort}}}},
	})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "instance.json"), record, 0o644))
	return directory
}
