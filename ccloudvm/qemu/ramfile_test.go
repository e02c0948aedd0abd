package qemu_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestSplitRAM saves a machine whose firmware has run. Both ways of restoring the divided state
// give the original's memory.
func TestSplitRAM(t *testing.T) {
	require.QEMU(t)
	ctx, dir := t.Context(), t.TempDir()
	open := func(name string) *os.File {
		file, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_RDWR, 0o600)
		require.NoError(t, err)
		t.Cleanup(func() { file.Close() })
		return file
	}
	start := func(m qemu.Machine) *qemu.Monitor {
		own := t.TempDir()
		m.Name, m.VCPUs, m.MemoryMiB, m.Monitors = "vm", 1, 32, []string{own + "/qmp"}
		p, err := qemu.Start(ctx, qemu.Launch{Machine: m, Dir: own})
		require.NoError(t, err)
		t.Cleanup(func() { p.Kill(); p.Wait(context.Background()) })
		monitor, err := qemu.Dial(ctx, m.Monitors[0])
		require.NoError(t, err)
		t.Cleanup(func() { monitor.Close() })
		return monitor
	}
	memory := func(m *qemu.Monitor) []byte {
		first := 0
		if !arch.Host().PC {
			first = 1 << 30
		}
		require.NoError(t, m.Execute(ctx, "pmemsave", map[string]any{"val": first, "size": 32 << 20, "filename": dir + "/dump"}, nil))
		dump, err := os.ReadFile(dir + "/dump")
		require.NoError(t, err)
		return dump
	}

	original := start(qemu.Machine{})
	require.Eventually(t, "the RAM is in use", func() bool { return len(bytes.Trim(memory(original)[1<<20:], "\x00")) > 0 || !arch.Host().PC })
	require.NoError(t, original.Save(ctx, open("whole")))
	want := memory(original)
	require.NoError(t, qemu.SplitRAM(ctx, open("devices"), open("ram"), open("whole")))
	if used := image.DiskUsage(dir + "/ram"); used > 8<<20 {
		t.Errorf("the RAM file takes %d bytes", used)
	}

	mapped, copied := start(qemu.Machine{Incoming: true, RAMFile: dir + "/ram"}), start(qemu.Machine{Incoming: true})
	require.NoError(t, mapped.Restore(ctx, open("devices")))
	require.NoError(t, copied.RestoreSplit(ctx, open("devices"), open("ram")))
	if !bytes.Equal(memory(mapped), want) || !bytes.Equal(memory(copied), want) {
		t.Error("a restored machine has another memory")
	}

	whole, err := os.ReadFile(dir + "/whole")
	require.NoError(t, err)
	for _, damaged := range [][]byte{nil, whole[:40], whole[:len(whole)/2], append([]byte("QEVM\x00\x00\x00\x04"), whole[8:]...)} {
		if qemu.SplitRAM(ctx, io.Discard, open("other"), bytes.NewReader(damaged)) == nil {
			t.Errorf("%d bytes were accepted as a state", len(damaged))
		}
	}
}
