package vm

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOnlyWrittenDisksAreKept(t *testing.T) {
	require.Command(t, "qemu-img", "qemu-io")
	base, overlay := filepath.Join(t.TempDir(), "base"), filepath.Join(t.TempDir(), "overlay")
	for _, step := range []struct {
		command          []string
		file             string
		written, overlay bool
	}{
		{[]string{"qemu-img", "create", "-f", "qcow2", base, "4G"}, base, false, false},
		{[]string{"qemu-io", "-c", "write 0 512", base}, base, true, false},
		{[]string{"qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", base, overlay}, overlay, false, true},
		{[]string{"qemu-io", "-c", "write 3G 512", overlay}, overlay, true, true},
	} {
		require.NoError(t, exec.Command(step.command[0], step.command[1:]...).Run())
		overlay, _ := disk.IsOverlay(step.file)
		if written := !disk.IsBlank(step.file); written != step.written || overlay != step.overlay {
			t.Errorf("after %q: written %t, overlay %t", step.command, written, overlay)
		}
	}
}
