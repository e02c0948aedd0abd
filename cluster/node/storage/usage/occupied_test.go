package usage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestOccupiedCountsBlocksAndInodes(t *testing.T) {
	const mib = 1 << 20
	root, outside := t.TempDir(), filepath.Join(t.TempDir(), "file")
	data := bytes.Repeat([]byte("x"), 2*mib)
	require.NoError(t, os.WriteFile(outside, data, 0o600))
	require.NoError(t, os.Symlink(outside, root+"/link"))
	require.NoError(t, os.WriteFile(root+"/data", data, 0o600))
	for i := range 2000 {
		require.NoError(t, os.Link(root+"/data", fmt.Sprint(root, "/same", i)))
	}
	require.NoError(t, os.WriteFile(root+"/sparse", nil, 0o600))
	require.NoError(t, os.Truncate(root+"/sparse", 1<<30))
	for i := range mib / InodeBytes {
		require.NoError(t, os.WriteFile(fmt.Sprint(root, "/", i), nil, 0o600))
	}
	if size, _ := Occupied(t.Context(), root, root+"/gone"); size/mib != 3 {
		t.Errorf("%d KiB, want a little over 3 MiB", size>>10)
	}
}
