package instance

import (
	"os"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/require"
)

// A directory has no record for a moment of each create and delete, and for good after a kill.
func TestListOfAnInstanceWithoutRecord(t *testing.T) {
	m := stoppedInstance(t)
	held, err := m.Layout.Hold(t.Context(), "new", "create")
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(m.Layout.Dir("new"), 0o700))
	if list, err := m.List(t.Context()); err != nil || len(list) != 1 || list[0].Name != "web" {
		t.Errorf("while its command works: %+v, %v", list, err)
	}
	held.Release()
	if list, err := m.List(t.Context()); err != nil || len(list) != 2 || list[0].State != ccloudvm.StateFailed {
		t.Errorf("after its command was killed: %+v, %v", list, err)
	}
	if err := m.Disks().SweepLayers(t.Context()); err != nil {
		t.Errorf("the layers in use: %v", err)
	}
}
