package image

import (
	"errors"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestDataFileIsRefusedWithoutQEMU(t *testing.T) {
	require.QEMU(t)
	path := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "qcow2", "-o", "data_file="+path+".data", path, "1M").Run())
	t.Setenv("PATH", t.TempDir())
	if _, err := Inspect(t.Context(), path); !errors.Is(err, ErrUnsafe) {
		t.Errorf("got %v, want ErrUnsafe", err)
	}
}
