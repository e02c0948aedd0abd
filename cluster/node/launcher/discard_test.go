package launcher_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// waiting holds each instance's restored VOLUME /db, in a directory named after the instance.
type waiting struct {
	launcher.Restored
	directory string
}

func (w waiting) Waiting(id string) ([]driver.OwnData, error) {
	if _, err := os.Stat(filepath.Join(w.directory, id)); err != nil {
		return nil, nil
	}
	return []driver.OwnData{{Role: cluster.PartImageVolume, Target: "/db", Place: storage.Place{Directory: filepath.Join(w.directory, id)}}}, nil
}

func (w waiting) Forget(id string) error { return os.RemoveAll(filepath.Join(w.directory, id)) }

func TestRestoredInstanceIsDeletedBeforeItsFirstStart(t *testing.T) {
	volumes, err := local.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { volumes.Close() })
	bin, err := trash.Open(volumes, nil)
	require.NoError(t, err)
	n, restored := newWorld(t).node(), waiting{directory: volumes.AreaPath("waiting")}
	n.config = func(c *launcher.Config) { c.Storage, c.Trash, c.Restored = volumes, bin, restored }
	n.run()
	for _, purge := range []bool{false, true} {
		id := uuid.NewString()
		own := filepath.Join(restored.directory, id)
		require.NoError(t, errors.Join(os.MkdirAll(own, 0o700), os.WriteFile(own+"/rows", []byte("precious"), 0o600)))
		n.send(ssntp.Delete, n.id.String(), payload.Delete{Instance: id, Generation: 1, Disposal: payload.Disposal{Purge: purge}})
		kept := n.becomes(id, cluster.Gone).Kept
		if _, err := os.Stat(own); err == nil || (kept == nil) != purge {
			t.Fatalf("purge %t: the data still waits, or %+v is kept", purge, kept)
		}
		if !purge {
			part, _, err := bin.Part(kept.Deletion, kept.Parts[0].ID)
			if rows, _ := os.ReadFile(part + "/files/rows"); string(rows) != "precious" || kept.Parts[0].Target != "/db" {
				t.Errorf("the trash has %q as %+v: %v", rows, kept.Parts, err)
			}
		}
	}
}
