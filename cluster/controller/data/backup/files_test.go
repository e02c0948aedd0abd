package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestWhereFilesAreRead(t *testing.T) {
	db := looptest.Open(t)
	m := &Manager{Store: db}
	for _, n := range []cluster.Node{
		{ID: "new", State: cluster.NodeReady, Features: cluster.Features()},
		{ID: "old", State: cluster.NodeReady, Features: []cluster.Feature{cluster.FeatureSnapshots}},
		{ID: "away", State: cluster.NodeMissing, Features: cluster.Features()},
	} {
		require.NoError(t, m.update(t.Context(), func(tx store.Tx) error { return state.Nodes.Put(tx, n) }))
	}
	type snapshot = cluster.Snapshot
	for name, test := range map[string]struct {
		change func(*snapshot)
		want   string
	}{
		"an instance":        {func(*snapshot) {}, "[{/data p }]"},
		"a volume":           {func(s *snapshot) { s.Subject.Instance = nil }, "[{/data p }]"},
		"a detached volume":  {func(s *snapshot) { s.Subject.Instance, s.Parts[0].Target = nil, "" }, "[{/ p }]"},
		"an imported volume": {func(s *snapshot) { s.Subject = cluster.Subject{Volumes: []cluster.Volume{{ID: "v"}}} }, "[{/data p }]"},
		"a subpath":          {func(s *snapshot) { s.Subject.Volumes[0].Place.Subpath = "a" }, "[{/data p a} {/.parts/notes p }]"},
		"a covered VOLUME": {func(s *snapshot) {
			s.Parts = []cluster.Part{{ID: "q", Role: cluster.PartImageVolume, Target: "/data", Content: cluster.ContentFiles}, s.Parts[0]}
		}, "[{/data p } {/.parts/VOLUME/data q }]"},
		"a VM":           {func(s *snapshot) { s.Parts[0].Content = cluster.ContentDisk }, "`ciao create instance --from snapshot/monday"},
		"a disk":         {func(s *snapshot) { s.Subject.Instance, s.Parts[0].Content = nil, cluster.ContentDisk }, "`ciao create volume --from snapshot/monday`"},
		"unfinished":     {func(s *snapshot) { s.State = cluster.CopyRunning }, "is running"},
		"an old node":    {func(s *snapshot) { s.Node = "old" }, "too old"},
		"a missing node": {func(s *snapshot) { s.Node = "away" }, "unreachable"},
	} {
		s := snapshot{
			Name: "monday", Tenant: "blue", State: cluster.CopyReady, Node: "new",
			Parts: []cluster.Part{{ID: "p", Role: cluster.PartVolume, Volume: "v", Name: "notes", Target: "/data", Content: cluster.ContentFiles}},
			Subject: cluster.Subject{
				Instance: &cluster.Instance{ID: "i"},
				Volumes:  []cluster.Volume{{ID: "v", Instance: "i", Place: cluster.VolumePlace{Target: "/data"}}},
			},
		}
		test.change(&s)
		files, err := m.SnapshotFiles(s, "/")
		got := fmt.Sprint(files.request.Mounts)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: %s, want %s", name, got, test.want)
		}
	}
}
