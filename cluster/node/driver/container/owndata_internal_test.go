package container

import (
	"errors"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestAdoptionLeavesAReserve(t *testing.T) {
	small, _ := require.Disk(t, 10<<20)
	from := t.TempDir()
	require.NoError(t, os.WriteFile(from+"/rows", make([]byte, 19<<19), 0o600)) // it would just fit
	if err := replaceFiles(t.Context(), from, small+"/data"); !errors.Is(err, cluster.ErrNoCapacity) {
		t.Errorf("got %v", err)
	}
}
