package instance

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

// tinyGuest starts an instance with the tiny image, which boots in seconds and has no cloud-init:
// the test does what create would. Root is its user, and sudo a stand-in.
func tinyGuest(t *testing.T, m *Manager, name string, networks ...string) *state.Record {
	t.Helper()
	r := tinyDisk(t, m, name, networks...)
	startTiny(t, m, r)
	return r
}

func startTiny(t *testing.T, m *Manager, r *state.Record) {
	t.Helper()
	t.Cleanup(func() {
		if console, err := os.ReadFile(m.Layout.ConsoleLog(r.Name)); err == nil && t.Failed() {
			t.Logf("the console of %s:\n%s", r.Name, console)
		}
	})
	_, err := m.launch(t.Context(), r.Name)
	require.NoError(t, err)
	r.HostKey = vmtest.HostKey(t, r.SSHAddress())
	require.NoError(t, m.Layout.Save(r))
}

// withPython lets guestd run in a tiny guest.
func withPython(t *testing.T, m *Manager, r *state.Record) {
	t.Helper()
	client, err := m.EnterSSH(t.Context(), r.Name)
	require.NoError(t, err)
	defer client.Close()
	vmtest.AddPython(t, client)
}

// tinyDisk is the instance without its first start.
func tinyDisk(t *testing.T, m *Manager, name string, networks ...string) *state.Record {
	t.Helper()
	return tinyDiskFor(t, m, arch.Host().Name, name, networks...)
}

func tinyDiskFor(t *testing.T, m *Manager, architecture, name string, networks ...string) *state.Record {
	t.Helper()
	require.Guest(t)
	require.Emulator(t, architecture)
	store, err := image.Open("")
	require.NoError(t, err)
	r := &state.Record{Name: name, Workload: "tiny", UUID: uuid.NewString(), User: "root", Accelerator: "tcg", Complete: true, Created: time.Now(),
		Spec: ccloudvm.Spec{VM: ccloudvm.VM{Arch: architecture, MemMiB: max(128, int(arch.Of(architecture).MinMemoryMiB)), CPUs: 1, DiskGiB: 1, Ports: []ccloudvm.Port{{Host: ccloudvm.DefaultSSHHostPort, Guest: ccloudvm.SSHPort}}}}}
	must := func(err error) {
		t.Helper()
		require.NoError(t, err)
	}
	r.Image, err = store.TinyFor(t.Context(), architecture, nil)
	must(err)
	names, err := m.Layout.Names()
	must(err)
	r.Spec.VM.Networks = networks
	must(m.attach(r, names))
	network, err := networkConfig(r)
	must(err)
	if network == nil {
		network = []byte("version: 2\nethernets: {eth0: {dhcp4: true}}\n")
	}
	r.Address, err = chooseAddress(54322, nil, r.Spec.VM.Ports, nil)
	must(err)
	must(os.MkdirAll(m.Layout.Dir(name), 0o700))
	must(image.Overlay(t.Context(), r.Image, m.Layout.File(name, state.DiskFile), 1<<30))
	key, err := guest.EnsureKey(m.Layout.KeyFile(), "ccloudvm")
	must(err)
	config := vmtest.TinyUserData(key.PublicLine)
	must(seed.Write(m.Layout.File(name, state.SeedFile), seed.Seed{InstanceID: r.UUID, Hostname: name, UserData: []byte(config),
		NetworkConfig: network}))
	must(m.Layout.Save(r))
	return r
}

// TestArm64BootsByUEFI boots a disk with a boot loader, as downloaded images have.
func TestArm64BootsByUEFI(t *testing.T) {
	require.Slow(t)
	m := testManager(t)
	startTiny(t, m, tinyDiskFor(t, m, arch.ARM64, "vm"))
}

// paused stops a guest and lets it go on, as a full disk of the host does.
func paused(t *testing.T, m *Manager, name string) {
	t.Helper()
	monitor, err := qemu.Dial(t.Context(), m.Layout.Socket(name, state.CommandSocket))
	require.NoError(t, err)
	defer monitor.Close()
	require.NoError(t, errors.Join(monitor.Pause(t.Context()), monitor.Continue(t.Context())))
}

// TestDevelopmentVMVerbs does to one guest what people do to theirs while it runs and when it is
// off.
func TestDevelopmentVMVerbs(t *testing.T) {
	require.Slow(t)
	m := testManager(t)
	withPython(t, m, tinyGuest(t, m, "vm", "lab"))
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		require.NoError(t, err)
	}
	expect := func(want ccloudvm.State) {
		t.Helper()
		if i, err := m.Get(ctx, "vm"); err != nil || i.State != want {
			t.Fatalf("the instance is %s (%s), %v; want %s", i.State, i.Reason, err, want)
		}
	}

	// The tiny guest has no findmnt.
	if _, err := m.Edit(ctx, "vm", state.Overrides{DiskGiB: 2}, Removal{}); !errors.Is(err, ccloudvm.ErrGuest) || !strings.Contains(err.Error(), "findmnt") {
		t.Errorf("a file system that cannot grow: %v", err)
	}
	later, err := m.Edit(ctx, "vm", state.Overrides{CPUs: 2, Ports: []ccloudvm.Port{{Host: 18080, Guest: 80}}}, Removal{})
	must(err)
	if !slices.Equal(later, []string{"CPUs"}) {
		t.Errorf("an edit while it runs leaves %q for later", later)
	}
	if got := inside(t, m, "vm", "cat /sys/block/vda/size"); got != "4194304" {
		t.Errorf("the disk has %s sectors, want 2 GiB", got)
	}
	r, err := m.Layout.Load("vm")
	must(err)
	listens := func() bool {
		conn, err := net.Dial("tcp", netip.AddrPortFrom(r.Address, 18080).String())
		if err == nil {
			conn.Close()
		}
		return err == nil
	}
	if !listens() {
		t.Error("the port that was added is closed")
	}
	if _, err := m.Edit(ctx, "vm", state.Overrides{}, Removal{Ports: []ccloudvm.Port{{Host: 18080}}}); err != nil || listens() {
		t.Errorf("a port that was removed: %v, or it is still open", err)
	}

	inside(t, m, "vm", "echo before > /root/file")
	first, err := m.TakeSnapshot(ctx, "vm", "", false)
	must(err)
	_, err = m.TakeSnapshot(ctx, "vm", "1", false) // QEMU's ID of the first
	must(err)
	must(m.DeleteSnapshot(ctx, "vm", "1"))
	if err := m.RestoreSnapshot(ctx, "vm", first); !errors.Is(err, ccloudvm.ErrState) {
		t.Errorf("restore while it runs: %v", err)
	}
	inside(t, m, "vm", "echo after > /root/file; echo kept > /tmp/memory; date -u -s @1000000000")

	must(m.Suspend(ctx, "vm"))
	expect(ccloudvm.StateSuspended)
	if _, err := m.Start(ctx, "vm", state.Overrides{MemMiB: 256}, nil); err == nil || !strings.Contains(err.Error(), "resume it first") {
		t.Errorf("start with more memory: %v", err)
	}
	_, err = m.Start(ctx, "vm", state.Overrides{}, nil)
	must(err)
	expect(ccloudvm.StateRunning)
	if got := inside(t, m, "vm", "cat /tmp/memory; [ $(date +%s) -gt 1500000000 ] || date"); got != "kept" {
		t.Errorf("the guest that was resumed has %q", got)
	}
	inside(t, m, "vm", "date -u -s @1000000000")
	paused(t, m, "vm")
	// its supervisor sees to that
	inside(t, m, "vm", "until [ $(date +%s) -gt 1500000000 ]; do sleep 1; done")

	must(m.Suspend(ctx, "vm"))
	must(os.Truncate(m.Layout.File("vm", state.MemoryFile), 1<<20))
	if _, err := m.Start(ctx, "vm", state.Overrides{}, nil); err == nil || !strings.Contains(err.Error(), "`ccloudvm quit vm`") {
		t.Errorf("resume with a damaged memory: %v", err)
	}
	expect(ccloudvm.StateSuspended)
	if how, err := m.Quit(ctx, "vm"); err != nil || how == qemu.WasOff {
		t.Errorf("quit: %s, %v", how, err)
	}
	expect(ccloudvm.StateStopped)

	must(m.RestoreSnapshot(ctx, "vm", first))
	must(m.DeleteSnapshot(ctx, "vm", first))
	if list, err := m.Snapshots("vm"); err != nil || len(list) > 0 {
		t.Errorf("snapshots after the only one was deleted: %v, %v", list, err)
	}
	_, err = m.Start(ctx, "vm", state.Overrides{}, nil)
	must(err)
	if got := inside(t, m, "vm", "cat /root/file; grep -c processor /proc/cpuinfo"); got != "before\n2" {
		t.Errorf("after the snapshot was restored: %q", got)
	}

	must(m.Suspend(ctx, "vm"))
	if how, err := m.Stop(ctx, "vm", 5*time.Minute); err != nil || how != qemu.PowerOff {
		t.Errorf("stop of a suspended guest: %s, %v", how, err)
	}
	expect(ccloudvm.StateStopped)
}

// inside runs a shell script in the guest and returns what it prints.
func inside(t *testing.T, m *Manager, name, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	client, err := m.Enter(ctx, name)
	require.NoError(t, err)
	defer client.Close()
	var out bytes.Buffer
	if err := client.Run(ctx, guest.Command{Argv: []string{"sh", "-c", script}, Stdout: &out, Stderr: &out}); err != nil {
		t.Fatalf("%s: %v: %s", script, err, &out)
	}
	return strings.TrimSpace(out.String())
}
