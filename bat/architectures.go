package bat

import (
	"runtime"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// ownArchitecture is that of the images that the tests make from this machine's programs.
const ownArchitecture = cluster.Architecture(runtime.GOARCH)

// RunsOurPrograms reports whether a node has this machine's architecture.
func RunsOurPrograms(n api.Node) bool { return ownArchitecture.Allows(n.Architecture) }

// onlyForeign reports whether nodes run a kind, but none of them runs this machine's programs.
func (c *Cluster) onlyForeign(kind cluster.Kind) bool {
	nodes := slices.DeleteFunc(slices.Clone(c.nodes), func(n api.Node) bool { return !slices.Contains(n.Kinds, kind) })
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, RunsOurPrograms)
}

// cannotUse reports whether a node has the wrong architecture for the test's images.
func (t *T) cannotUse(n api.Node) bool {
	c := t.Cluster
	return !RunsOurPrograms(n) && (c.busybox.content != nil || t.Kind == cluster.KindVM && !c.onlyForeign(cluster.KindVM))
}
