package worker

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestHardLinksCountOnce(t *testing.T) {
	require.Slow(t)
	const size, names = 2 << 20, 15
	small, _ := require.Disk(t, 16<<20)
	n := newBackupNode(t, small+"/volumes")
	n.what.Volumes = n.what.Volumes[:1]
	require.NoError(t, os.WriteFile(n.places[0]+"/0", noise(size), 0o600))
	for k := 1; k < names; k++ {
		require.NoError(t, os.Link(n.places[0]+"/0", fmt.Sprint(n.places[0], "/", k)))
	}
	result, err := n.backUp(uuid.NewString())
	require.NoError(t, err)
	part := result.Parts[0]
	if part.Bytes != names*size || part.UniqueBytes != size || len(result.Warnings) > 0 {
		t.Fatalf("backed up %+v", result)
	}
	understated, released := part, n
	understated.UniqueBytes = 1
	released.repository.Address, released.repository.ReadOnly = t.TempDir(), true
	require.NoError(t, os.CopyFS(released.repository.Address, os.DirFS("testdata/repository-1-links")))
	for name, test := range map[string]struct {
		from task.Repository
		part cluster.Part
		want error
	}{
		"as written":     {n.repository, part, nil},
		"of release 0.4": {released.repository, released.maintain(task.Maintain{List: true}).Manifests[0].Parts[0], nil},
		"understated":    {n.repository, understated, restic.ErrDamaged},
	} {
		part := test.part
		part.Volume, part.SizeMiB = uuid.NewString(), 1
		_, err := n.run(task.Request{Restore: &task.Restore{ID: uuid.NewString(), Repository: &test.from, Parts: []cluster.Part{part}}})
		place, missing := n.worker.config.Volumes.Find(t.Context(), part.Volume)
		if !errors.Is(err, test.want) || (err == nil) != (missing == nil) {
			t.Fatalf("%s: got %v, and of the volume %v", name, err, missing)
		}
		var info unix.Stat_t
		if err == nil && (unix.Stat(place.Directory+"/1", &info) != nil || info.Nlink != names || info.Size != size) {
			t.Errorf("%s: restored %+v", name, info)
		}
	}

	n.instances = []string{"a"}
	n.what.Options["a"] = cluster.SnapshotOptions{Pause: new(false)}
	if live, err := n.backUp(uuid.NewString()); err != nil || live.Parts[0].UniqueBytes != 0 {
		t.Errorf("a live backup claims to know the size: %+v, %v", live.Parts, err)
	}
}
