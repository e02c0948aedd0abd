package launcher

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// A directory that has lost its record survives a start of the launcher, and counts as user data.
func TestLocalData(t *testing.T) {
	directory := t.TempDir()
	all := records{InstancesDirectory(directory)}
	for _, r := range []record{
		{ID: "a", Name: "web", Kind: cluster.KindContainer, Want: cluster.WantActive, ImageVolumes: cluster.NoImageVolumes},
		{ID: "a2", Name: "pg", Kind: cluster.KindContainer, Want: cluster.WantActive, ImageVolumes: cluster.HasImageVolumes},
		{ID: "b", Name: "db", Kind: cluster.KindContainer, Want: cluster.WantStopped},
		{ID: "c", Name: "job", Kind: cluster.KindProcess, Want: cluster.WantActive, Settled: cluster.Exited},
		{ID: "d", Name: "pet", Kind: cluster.KindVM, Want: cluster.WantActive},
		{ID: "e", Name: "deleted", Kind: cluster.KindVM, Want: cluster.WantDeleted},
		{ID: "f", Kind: cluster.KindVM},
	} {
		require.NoError(t, all.save(&r, false))
	}
	require.NoError(t, os.Rename(filepath.Join(all.path("f"), recordFile), filepath.Join(all.path("f"), "disk.qcow2")))
	if _, err := all.load(); err == nil {
		t.Error("the missing record is not reported")
	}
	got, err := LocalData(directory)
	require.NoError(t, err)
	want := []string{
		"the VOLUME data of container pg",
		"the files of stopped container db",
		"the files of stopped process job",
		"the disk of VM pet",
		"the files in " + all.path("f"),
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
