package reconciler

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// tooOld says why a node's version or architecture cannot start an instance; empty if it can. A
// node that has not reported itself knows no feature.
func tooOld(view store.Reader, i cluster.Instance, node string) (why string, reported bool) {
	n, _ := state.Nodes.Get(view, node)
	lacks, reported := cluster.Lacking(n.Features, state.Needs(view, i)), len(n.Kinds) > 0
	switch {
	case lacks == "" && reported:
		return wrongArchitecture(view, i, n), true
	case lacks == "":
		return "", false
	case !reported:
		return fmt.Sprintf("node %s has yet to report what it can run", node), false
	}
	return fmt.Sprintf("the version of node %s does not support %s; upgrade ciao there", state.NodeName(n), lacks), true
}
