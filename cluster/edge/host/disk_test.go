package host

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestFullDiskRefusesWithItsReason(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.config.DiskFullFile = filepath.Join(t.TempDir(), edgeapi.DiskFullFile)
	running, _ := w.run(ann, container("old"))
	require.NoError(t, os.WriteFile(w.config.DiskFullFile, []byte("the offer is used up"), 0o600))
	err := w.Place(w.ctx, bob, placement(container("new")))
	if refusal, is := errors.AsType[*edgeapi.Refusal](err); !is || refusal.Invalid || refusal.Reason != "the offer is used up" {
		t.Errorf("got %v", err)
	}
	require.NoError(t, w.Place(w.ctx, ann, running))
	require.NoError(t, os.Remove(w.config.DiskFullFile))
	w.run(bob, container("new"))
	w.has("new", "old")
}
