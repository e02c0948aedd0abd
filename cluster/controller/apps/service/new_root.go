package service

import (
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A container with VOLUME data is not replaced by an update. It restarts with a new root file
// system and keeps its VOLUME directories, as a container that Docker Compose recreates does.

// canTakeNewRoot reports whether an instance has VOLUME directories that its node can carry over.
func canTakeNewRoot(r store.Reader, i cluster.Instance) bool {
	return i.ImageVolumes == cluster.HasImageVolumes && state.NodeHas(r, i.Node, cluster.FeatureNewRoot)
}

// takesNewRoot reports whether a new root is enough for an instance that a revision would replace.
// It is not if the instance may have to move, needs other ephemeral volumes, or must serve until
// its successor does.
func (m *member) takesNewRoot(to cluster.Recipe) bool {
	from := m.Spec
	moves := func(key string) bool { return changes["requirements."+key] == replace }
	return m.carries && !m.onOtherArchitecture(to) && m.data() != "" && to.Spec.Kind == from.Kind && to.Spec.Drain != cluster.StartFirst &&
		slices.Equal(ephemeral(from), ephemeral(to.Spec)) && !state.CopiesOtherContent(to, m.Member.VolumeImages) &&
		!slices.ContainsFunc(state.Differences(from.Requirements, to.Spec.Requirements), moves)
}

// rootAfter returns the Root of an instance that has adopted another revision. New values grow with
// the clock, so that a restored store repeats none.
func rootAfter(before, i cluster.Instance) uint64 {
	_, needed := compare(cluster.Recipe{Spec: before.Spec, Image: before.Image}, cluster.Recipe{Spec: i.Spec, Image: i.Image})
	if needed != replace && i.Member.Pulls <= before.Member.Pulls && i.Member.Recreates <= before.Member.Recreates {
		return before.Root
	}
	return max(before.Root+1, uint64(time.Now().UnixMilli()))
}
