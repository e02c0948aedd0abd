package reconciler

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// wrongArchitecture says why a node's architecture cannot run an instance; empty if it can.
func wrongArchitecture(view store.Reader, i cluster.Instance, n cluster.Node) string {
	needed := state.ArchitectureOf(view, i)
	if needed.Allows(n.Architecture) {
		return ""
	}
	return fmt.Sprintf("it needs an %s node, and node %s is %s; use an image for %[3]s, or ask an operator to move it", needed, state.NodeName(n), n.Architecture.OrDefault())
}

// limitRetry makes a failure final if the image does not exist for the node's architecture, and no
// other is left to try.
func limitRetry(view store.Reader, i cluster.Instance, report payload.InstanceReport) payload.InstanceReport {
	if report.Retry && report.Cause == cluster.CauseArchitecture {
		report.Retry = state.MayTryOtherArchitecture(view, i)
	}
	return report
}

// noteArchitecture records what a report has proved about an instance's image.
func noteArchitecture(view store.Reader, before cluster.Instance, i *cluster.Instance) {
	refused := i.State == cluster.Pending && before.State != cluster.Pending && before.State != cluster.Stopping
	switch {
	case i.State == cluster.Active, i.State == cluster.Exited && i.Bound:
		i.Architecture = state.NodeArchitecture(view, i.Node)
	case refused && i.Cause == cluster.CauseArchitecture && len(i.Refusals) > 0:
		i.Refusals[len(i.Refusals)-1].Architecture = state.NodeArchitecture(view, i.Node) // record has copied them
	}
}
