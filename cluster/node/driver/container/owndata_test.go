package container_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOwnDataIsListedAndAdopted(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	c := n.changing(t, n.image(t, declaring("/srv/db", "/srv/covered"), 2)).with(emptyVolume(t, "/srv/covered"))
	id := c.instance.ID
	own, err := n.driver.OwnData(t.Context(), id)
	if err != nil || len(own) != 1 || own[0].Target != "/srv/db" {
		t.Fatalf("own data: %+v, %v", own, err)
	}
	wantFile(t, driver.Volume{Place: own[0].Place}, "seed", "seed\n")
	if paths, known, err := n.driver.DeclaredVolumes(t.Context(), c.instance); !known || !slices.Equal(paths, []string{"/srv/covered", "/srv/db"}) {
		t.Errorf("declared: %v, %t, %v", paths, known, err)
	}

	adopt := func(parent, target, row string) error {
		files := filepath.Join(parent, row)
		require.NoError(t, errors.Join(os.Mkdir(files, 0o750), os.WriteFile(filepath.Join(files, "row"), []byte(row+"\n"), 0o600), os.Chown(files, 7, 7)))
		return n.driver.Adopt(t.Context(), id, driver.OwnData{Role: cluster.PartImageVolume, Target: target, Place: storage.Place{Directory: files}})
	}
	if err := adopt(t.TempDir(), "/srv/db", "early"); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("while it runs: %v", err)
	}
	beside, err := os.MkdirTemp(filepath.Dir(own[0].Place.Directory), "")
	require.NoError(t, err)
	elsewhere, _ := require.Disk(t, 1<<20)
	for row, parent := range map[string]string{"moved": beside, "copied": elsewhere} {
		require.NoError(t, n.driver.Stop(t.Context(), id, 0))
		require.NoError(t, adopt(parent, "/srv/db", row))
		if err := adopt(t.TempDir(), "/srv/unknown", row); !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("data without a VOLUME: %v", err)
		}
		c.start().want("ls /srv/db; cat /srv/db/row; stat -c %u /srv/db; touch /srv/db/later", "row "+row+" 7")
	}
	c.delete()
}
