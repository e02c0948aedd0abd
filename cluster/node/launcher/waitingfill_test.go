package launcher_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer/transfertest"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

func TestNewVolumeIsFilledFromRestoredData(t *testing.T) {
	for name, c := range map[string]struct {
		target, file      string // of the new volume, and the restored file's path in it
		existing, deleted bool
	}{
		"first start":             {target: "/own", file: "sub/file"},
		"below the VOLUME":        {target: "/own/sub", file: "file"},
		"rolled back":             {target: "/own", file: "sub/file", existing: true},
		"deleted without a start": {target: "/own", file: "sub/file", existing: true, deleted: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, start := newSite(t, newWorld(t), transfertest.Authority(t), cluster.KindContainer), newStart(1)
			id := start.Instance
			write := func(directory, text string) {
				require.NoError(t, errors.Join(os.MkdirAll(directory+"/sub", 0o755), os.WriteFile(directory+"/sub/file", []byte(text), 0o600)))
			}
			if c.existing {
				s.send(ssntp.Start, s.id.String(), start)
				s.becomes(id, cluster.Active)
				s.send(ssntp.Stop, s.id.String(), payload.Stop{Instance: id, Generation: 1})
				s.becomes(id, cluster.Stopped)
				write(s.engine.own(id), "old")
				start.Generation++
			}
			waiting := filepath.Join(s.volumes, ".waiting", id)
			require.NoError(t, os.MkdirAll(waiting, 0o711))
			part, err := worker.StageWaiting(waiting, cluster.Part{Role: cluster.PartImageVolume, Target: "/own", Content: cluster.ContentFiles})
			require.NoError(t, err)
			write(local.PlaceIn(part, cluster.ContentFiles).Directory, "restored")

			start.Volumes = []payload.Volume{{ID: uuid.NewString(), Name: "new", Content: cluster.ContentFiles, Target: c.target, SizeMiB: 1}}
			if c.deleted {
				s.send(ssntp.Delete, s.id.String(), payload.Delete{Instance: id, Generation: 1, Volumes: start.Volumes})
				s.becomes(id, cluster.Gone)
			} else {
				s.send(ssntp.Start, s.id.String(), start)
				s.until("its start", func() bool { return s.engine.runs(id) })
			}
			if got, err := os.ReadFile(filepath.Join(s.volumes, start.Volumes[0].ID, "files", c.file)); string(got) != "restored" {
				t.Errorf("the volume has %q: %v", got, err)
			}
		})
	}
}
