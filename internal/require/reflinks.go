package require

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Reflinks mounts an XFS file system with about 400 MiB of room for a test, and returns its
// directory. It needs root and a loop device.
func Reflinks(t testing.TB) string {
	t.Helper()
	Root(t)
	image, directory := filepath.Join(t.TempDir(), "xfs"), t.TempDir()
	NoError(t, os.WriteFile(image, nil, 0o600))
	NoError(t, os.Truncate(image, 512<<20))
	for _, line := range [][]string{{"mkfs.xfs", "-q", "-m", "reflink=1", image}, {"mount", "-o", "loop", image, directory}} {
		if said, err := exec.Command(line[0], line[1:]...).CombinedOutput(); err != nil {
			Lack(t, "reflinks", line[0]+": "+err.Error()+": "+string(said))
		}
	}
	t.Cleanup(func() { NoError(t, syscall.Unmount(directory, syscall.MNT_DETACH)) })
	return directory
}
