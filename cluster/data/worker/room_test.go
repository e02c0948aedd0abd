package worker

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster/data/task"
	"github.com/ciaocloud/ciao/cluster/storage/disk"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestDeletedDataIsErasedOnlyIfThatHelps(t *testing.T) {
	for name, c := range map[string]struct {
		data, deleted, staged int // in MiB, on a disk with 36 beside its reserve
		err                   error
		evicted               int
	}{
		"there is room":          {data: 10, deleted: 10},
		"the trash must go":      {data: 14, deleted: 12, evicted: 1},
		"a staging copy can go":  {data: 12, deleted: 6, staged: 10},
		"the copy can never fit": {data: 20, deleted: 10, err: disk.ErrNoRoom},
	} {
		t.Run(name, func(t *testing.T) {
			directory, _ := require.Disk(t, 40<<20)
			n := newCaptureNode(t, directory)
			n.withTrash(make([]byte, c.deleted<<20))
			staged := filepath.Join(directory, "."+stagingArea, n.what.Volumes[0].Volume)
			require.NoError(t, errors.Join(os.MkdirAll(staged, 0o700), os.WriteFile(staged+"/rows", make([]byte, c.staged<<20), 0o600)))
			for k := range c.data {
				require.NoError(t, os.WriteFile(filepath.Join(n.places[k%2], uuid.NewString()), make([]byte, 1<<20), 0o600))
			}
			_, err := n.job("t").snapshot(t.Context(), task.Snapshot{ID: uuid.NewString(), Capture: n.what})
			if evicted := len(n.worker.config.Trash.Evicted()); err != c.err || evicted != c.evicted {
				t.Errorf("got %v and %d erased deletions, want %v and %d", err, evicted, c.err, c.evicted)
			}
		})
	}
}
