package reconciler

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// TestRecordChange: a node's word counts for the change that it is about, and for no other.
func TestRecordChange(t *testing.T) {
	const node = "n"
	for name, test := range map[string]struct {
		state    cluster.VolumeState
		report   cluster.VolumeState
		revision uint64
		want     cluster.VolumeState
	}{
		"attached":            {cluster.VolumeAttaching, cluster.VolumeAttached, 7, cluster.VolumeAttached},
		"not attached":        {cluster.VolumeAttaching, cluster.VolumeFailed, 7, cluster.VolumeAvailable},
		"detached":            {cluster.VolumeDetaching, cluster.VolumeAvailable, 7, cluster.VolumeAvailable},
		"not detached":        {cluster.VolumeDetaching, cluster.VolumeFailed, 7, cluster.VolumeAttached},
		"late":                {cluster.VolumeAttaching, cluster.VolumeFailed, 6, cluster.VolumeAttaching},
		"late, of a detach":   {cluster.VolumeDetaching, cluster.VolumeFailed, 6, cluster.VolumeDetaching},
		"of an older node":    {cluster.VolumeAttaching, cluster.VolumeAvailable, 0, cluster.VolumeAttaching},
		"of the other kind":   {cluster.VolumeAttaching, cluster.VolumeAvailable, 7, cluster.VolumeAttaching},
		"gone":                {cluster.VolumeDetaching, cluster.VolumeGone, 7, cluster.VolumeDetaching},
		"when all is settled": {cluster.VolumeAttached, cluster.VolumeFailed, 7, cluster.VolumeAttached},
	} {
		v := cluster.Volume{Node: node, State: test.state, Revision: 7, Instance: "i"}
		got, what := recordVolume(v, node, payload.VolumeReport{State: test.report, Revision: test.revision, Reason: "why"})
		if got.State != test.want || (what == changed) != (test.state != test.want) || !test.state.May(got.State) {
			t.Errorf("%s: %s, %v, want %s", name, got.State, what, test.want)
		}
		if (got.Instance == "") != (got.State == cluster.VolumeAvailable) {
			t.Errorf("%s: %s with instance %q", name, got.State, got.Instance)
		}
	}
}
