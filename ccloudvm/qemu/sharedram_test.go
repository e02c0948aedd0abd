package qemu

import (
	"bytes"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestSharedRAMIsSavedWithoutHoles(t *testing.T) {
	const size = 32 << 20
	newRAM := func() *os.File {
		fd, err := unix.MemfdCreate("ram", unix.MFD_CLOEXEC)
		require.NoError(t, err)
		ram := os.NewFile(uintptr(fd), "ram")
		t.Cleanup(func() { ram.Close() })
		require.NoError(t, ram.Truncate(size))
		return ram
	}
	original, restored, want := newRAM(), newRAM(), make([]byte, size)
	for _, at := range []int64{0, 5<<20 - 2, size - 4} {
		copy(want[at:], "data")
		_, err := original.WriteAt([]byte("data"), at)
		require.NoError(t, err)
	}
	var saved bytes.Buffer
	require.NoError(t, packRAM(t.Context(), &saved, original))
	if saved.Len() > size/4 { // allows for huge pages
		t.Errorf("three words take %d bytes", saved.Len())
	}
	if unpackRAM(t.Context(), newRAM(), bytes.NewReader(saved.Bytes()[:saved.Len()-16])) == nil {
		t.Error("a truncated state is accepted")
	}
	saved.WriteString("QEVM")
	require.NoError(t, unpackRAM(t.Context(), restored, &saved))
	if got, err := io.ReadAll(restored); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the restored RAM differs: %v", err)
	}
	if saved.String() != "QEVM" {
		t.Errorf("QEMU's stream is %q", &saved)
	}
}
