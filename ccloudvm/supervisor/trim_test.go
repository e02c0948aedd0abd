package supervisor

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSupervisorTrimsTheGuest(t *testing.T) {
	s := bareSupervisor(t)
	services := s.services()
	trim := services[slices.IndexFunc(services, func(s service) bool { return s.name == "trim" })]
	g := vmtest.NewFakeGuest(t, t.TempDir())
	client := g.Connect()
	log := filepath.Join(g.Root, "calls")
	for _, program := range []string{"mount", "fstrim"} {
		// After a failure of fstrim the service returns, and does not wait for the next round.
		g.Write("bin/"+program, "#!/bin/sh\necho "+program+` "$@" >> `+log+"; exit 1")
	}
	for _, c := range []struct{ mounted, fstab, want string }{
		{"rw", "defaults", "mount -o remount,discard /\nfstrim /\n"},
		{"rw,discard", "defaults", "fstrim /\n"},
		{"rw", "nodiscard", "fstrim /\n"},
	} {
		g.Write("calls", "")
		g.Write("bin/findmnt", "#!/bin/sh\ncase $* in *fstab*) echo "+c.fstab+" ;; *) echo "+c.mounted+" ;; esac")
		require.NoError(t, trim.run(t.Context(), &guestos.Guest{Login: func(context.Context) (*guest.Client, error) { return client, nil }}))
		if calls, err := os.ReadFile(log); err != nil || string(calls) != c.want {
			t.Errorf("mounted with %s, and %s in fstab: ran %q, %v", c.mounted, c.fstab, calls, err)
		}
	}
}

func TestDiscardShrinksTheDiskFile(t *testing.T) {
	require.QEMU(t)
	ctx, dir := t.Context(), t.TempDir()
	disk, socket := filepath.Join(dir, state.DiskFile), filepath.Join(dir, "qmp")
	const prepare = `cd "$0"; qemu-img create -q -f qcow2 base 16M; qemu-img create -q -f qcow2 -F qcow2 -b base "$1"; qemu-io -c 'write 0 8M' "$1"`
	require.NoError(t, exec.Command("sh", "-ec", prepare, dir, disk).Run())
	vm := qemu.Machine{Name: "vm", VCPUs: 1, MemoryMiB: 32, Monitors: []string{socket}, Disks: []qemu.Disk{{ID: "root", Path: disk, Format: "qcow2"}}}
	p, err := qemu.Start(ctx, qemu.Launch{Machine: vm, Dir: dir})
	require.NoError(t, err)
	t.Cleanup(func() { p.Kill(); p.Wait(context.Background()) })
	monitor, err := qemu.Dial(ctx, socket)
	require.NoError(t, err)
	defer monitor.Close()
	before := image.DiskUsage(disk)
	for _, command := range []string{"discard 0 8M", "flush"} {
		line := map[string]string{"command-line": `qemu-io -d root/virtio-backend "` + command + `"`}
		require.NoError(t, monitor.Execute(ctx, "human-monitor-command", line, nil))
	}
	if after := image.DiskUsage(disk); after > 1<<20 {
		t.Errorf("the disk file used %d bytes before the discard, and uses %d after it", before, after)
	}
}
