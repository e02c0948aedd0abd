package container

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestDeletedFilesOmitsThoseThatTakeNoExtraSpace(t *testing.T) {
	linked, err := os.Create(t.TempDir() + "/linked")
	require.NoError(t, err)
	defer linked.Close()
	require.NoError(t, os.Link(linked.Name(), linked.Name()+".kept"))
	require.NoError(t, os.Remove(linked.Name()))
	if huge, err := unix.MemfdCreate("huge", unix.MFD_HUGETLB|unix.MFD_CLOEXEC); err == nil { // not every kernel has them
		defer unix.Close(huge)
	}
	for name := range deletedFiles([]string{"/proc/self"}) {
		if name == linked.Name() || name == "/memfd:huge" {
			t.Errorf("it counts %s", name)
		}
	}
}
