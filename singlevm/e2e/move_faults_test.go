package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// moveFault disturbs a move. Its mend is nil if the cluster recovers without help.
type moveFault struct {
	name   string
	lethal bool // it may end the instance, which its user then starts again
	strike func(api.Move) (mend func())
}

func (t *tour) faults() []moveFault {
	all := []moveFault{
		{"kill the source's launcher", false, func(m api.Move) func() { return t.killDaemon("launcher", m.From) }},
		{"kill the target's launcher", false, func(m api.Move) func() { return t.killDaemon("launcher", m.To) }},
		{"kill the controller", false, func(api.Move) func() { return t.killDaemon("controller", t.nodes[0]) }},
		{"stall the link", false, func(m api.Move) func() { return t.stall(m.To) }},
		{"fill the target's disk", true, func(m api.Move) func() { return t.fill(m.To) }},
		{"reboot the source", true, func(m api.Move) func() { return t.powerOff(m.From) }},
		{"reboot the target", true, func(m api.Move) func() { return t.powerOff(m.To) }},
	}
	if t.db.instance.Kind == cluster.KindVM {
		all = append(all,
			moveFault{"kill the source's QEMU", true, func(api.Move) func() { machinetest.Kill(t, t.source...); return nil }},
			moveFault{"kill the target's QEMU", true, t.killTargetQEMU})
	}
	return all
}

func (t *tour) killDaemon(name, on string) (mend func()) {
	file := nodeAt(t.numberOf(on)).Files().ClusterFile()
	if machinetest.Kill(t, slices.DeleteFunc(t.daemon(name), func(p machinetest.Process) bool { return !slices.Contains(p.Args, file) })...) == 0 {
		t.Fatalf("no %s runs with %s", name, file)
	}
	return nil
}

func (t *tour) powerOff(id string) (mend func()) {
	number := strconv.Itoa(t.numberOf(id))
	t.must("node", "stop", number)
	return func() { t.must("node", "heal", number) }
}

func (t *tour) qemus() []machinetest.Process {
	return machinetest.Find(t, func(p machinetest.Process) bool {
		return machinetest.Words(qemu.Binary)(p) && strings.Contains(p.Command(), t.db.instance.ID)
	})
}

// killTargetQEMU waits for a QEMU that the VM did not have before the move.
func (t *tour) killTargetQEMU(api.Move) (mend func()) {
	machinetest.Eventually(t, "the target has a QEMU to kill", commandLimit, func() bool {
		return machinetest.Kill(t, slices.DeleteFunc(t.qemus(), func(p machinetest.Process) bool {
			return slices.ContainsFunc(t.source, func(old machinetest.Process) bool { return old.PID == p.PID })
		})...) > 0
	})
	return nil
}

// sparseDisk mounts an ext4 file system, which can be filled without writing much.
func (m *machine) sparseDisk(directory, size string) {
	m.Helper()
	require.Command(m, "mke2fs", "mount")
	file := filepath.Join(m.TempDir(), "disk")
	m.tool("mke2fs", "-q", "-t", "ext4", "-m", "0", "-N", "65536", "-J", "size=16", file, size)
	require.NoError(m, os.MkdirAll(directory, 0o700))
	m.tool("mount", "-o", "loop,discard", file, directory)
	m.Cleanup(func() { disk(directory).detach(m) })
	require.NoError(m, errors.Join(os.Remove(filepath.Join(directory, "lost+found")), os.Chmod(directory, 0o700)))
}

// fill allocates all free blocks of a node's sparse disk.
func (t *tour) fill(id string) (mend func()) {
	directory := nodeAt(t.numberOf(id)).Directory()
	file, err := os.Create(filepath.Join(directory, "ballast"))
	require.NoError(t, err)
	if err := unix.Fallocate(int(file.Fd()), 0, 0, 8<<30); !errors.Is(err, unix.ENOSPC) { // ext4 keeps what it has allocated
		t.Fatalf("fill %s: %v", directory, err)
	}
	return func() { require.NoError(t, errors.Join(file.Close(), os.Remove(file.Name()))) }
}
