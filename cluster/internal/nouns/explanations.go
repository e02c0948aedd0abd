package nouns

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// shownNodes is how many nodes a line lists. JSON has the rest.
const shownNodes = 8

// InstanceStory explains an instance in lines of text, which refer to nodes by id. lastLine is
// the end of its log, if that is known.
func InstanceStory(e api.InstanceExplanation, lastLine string) []string {
	i := e.Instance
	var lines []string
	placed := i.Node != "" && i.State != cluster.Pending
	if NotReady(i) {
		lines = ReadinessLines(e, lastLine)
	} else if i.State != cluster.Active || i.Reason != "" || !placed {
		lines = append(lines, stateLine(i))
	}
	for _, refusal := range i.Refusals {
		lines = append(lines, "node "+refusal.Node+" could not start it: "+refusal.Reason)
	}
	if placed {
		why, skipped := cutSkipped(i.Explanation)
		line := i.Name + " is on " + i.Node
		if why != "" {
			line += ": " + why + ", when it was placed"
		}
		lines = append(lines, line)
		if skipped != "" {
			lines = append(lines, "passed over then: "+skipped)
		}
	}
	lines = append(lines, PresentLines(e)...)
	if advice := Advice(e); advice != "" {
		lines = append(lines, advice)
	}
	return lines
}

func stateLine(i api.Instance) string {
	line := i.Name + " is " + string(i.State)
	switch i.State {
	case cluster.Failed, cluster.Exited:
		line = i.Name + " has " + string(i.State)
	case cluster.Deleting:
		line = i.Name + " is being deleted"
	}
	reason := i.Reason
	switch {
	case reason != "":
	case i.State == cluster.Pending && i.Node != "":
		reason = "it is leaving node " + i.Node
	case i.State == cluster.Pending:
		reason = "it is waiting for the scheduler to choose a node"
	case i.State == cluster.Scheduled:
		reason = "it is waiting for its network, and for its node to start it"
	case i.State == cluster.Starting && i.Progress != nil:
		reason = i.Progress.Message
	}
	if reason != "" {
		line += ": " + reason
	}
	return line + restarts(i)
}

// cutSkipped splits the scheduler's explanation into its choice and the nodes that it filtered out.
func cutSkipped(explanation string) (why, skipped string) {
	why, skipped, _ = strings.Cut(explanation, "; skipped: ")
	return why, skipped
}

// PresentLines describe how the scheduler sees an instance now.
func PresentLines(e api.InstanceExplanation) (lines []string) {
	p := e.Present
	switch {
	case e.PresentError != "":
		return []string{"now: unknown, because " + e.PresentError}
	case p == nil:
		return nil
	case p.Refusal != "" && p.Refusal == e.Instance.Reason:
		return []string{"now: still no node can take it"}
	case p.Refusal != "":
		return []string{"now: " + strings.Replace(p.Refusal, "take it now", "take it", 1)}
	case len(p.Nodes) > 0:
		why, _ := cutSkipped(p.Explanation)
		lines = append(lines, "now: it would go to "+p.Nodes[0].Hostname+": "+why)
	case p.Placed > 0:
		lines = append(lines, "now: a node has room for it")
	}
	if len(p.Shares) > 0 {
		lines = append(lines, "allocated now, with it: "+shares(p.Shares))
	}
	if len(p.Skipped) > 0 {
		lines = append(lines, "passed over now: "+skipped(p.Skipped))
	}
	return lines
}

// Advice says what to do about an instance that is not running. It may be empty.
func Advice(e api.InstanceExplanation) string {
	i, p := e.Instance, e.Present
	remedy := ""
	if p != nil && p.Refusal != "" {
		remedy = remedyFor(p)
	}
	switch {
	case i.Job != "" && (i.State == cluster.Exited || i.State == cluster.Failed || i.State == cluster.Stopped):
		return strings.TrimSpace(remedy + " It has ended, and job " + i.Job + " keeps it for its log. Only a retry or a new run starts the program again.")
	case HasLostData(i):
		return "It cannot start without its data. Restore that from a backup, if it has one."
	case i.State == cluster.Failed && remedy != "":
		return remedy + " Then start it again, or create an instance of the corrected workload."
	case i.State == cluster.Failed && i.Node == "" && len(i.Refusals) == 0 && p != nil:
		return "Start it again."
	case i.State == cluster.Failed:
		return "Start it again once the cause is fixed."
	case i.State == cluster.Exited && (i.ExitCode == nil || *i.ExitCode != 0):
		return "Its program ended on its own. The log usually says why."
	case i.State == cluster.Exited:
		return "Its program has finished. A server must stay in the foreground to keep an instance running."
	case i.State == cluster.Starting && i.Cause == cluster.CauseGrant:
		return "Its node keeps trying, and starts it when the granted directory or device is back."
	case i.State == cluster.Starting && i.Cause == cluster.CauseDisk:
		return "Its node keeps trying, and starts it when the disk with its data is mounted, or a backup is restored."
	case i.State == cluster.Missing && i.Cause == cluster.CauseEngine:
		return "The engine of its node does not answer, and the instance may still be running there. It returns when an operator has restarted the engine."
	case i.State == cluster.Missing:
		return "Its node has stopped reporting, and the instance may still be running there. It returns with the node, unless an operator marks the node as lost."
	case i.State == cluster.Stopped:
		return "It was stopped on request, and keeps its name, addresses and disks."
	case i.State == cluster.Pending && (i.Reason != "" || remedy != ""):
		return strings.TrimSpace("The cluster keeps trying. " + remedy)
	}
	return ""
}

// HasLostData reports whether an instance is down because its data was on a lost node.
func HasLostData(i api.Instance) bool {
	return i.Attention != nil && i.Attention.Cause == cluster.CauseLost
}

// remedies has the remedy for each of the scheduler's filters.
var remedies = map[string]string{
	"node":      "Correct requirements.node, or ask an operator about the node that it names or that has its volumes.",
	"hostname":  "Correct requirements.hostname.",
	"labels":    "Correct requirements.labels, or ask an operator to label a node.",
	"grants":    "Ask an operator to add a suitable node to its grants; `ciao list grants` shows their nodes.",
	"connected": "Ask an operator to bring the disconnected nodes back.",
	"inventory": "Wait until the nodes have finished connecting.",
	"role":      "Ask an operator for a node with the required role.",
	"kind":      "Ask an operator for a node that runs this kind of instance.",
	"features":  "Ask an operator to upgrade ciao on the nodes.",
	"storage":   "Ask an operator to connect a node to the storage of its volumes.",
	"ready":     "Ask an operator to restore an evacuated node.",
	"full":      "Ask an operator to free a full node.",
	"together":  "Remove requirements.together, or make room on the node of its group.",
	"spread":    "Use fewer instances in its requirements.spread group, or ask an operator for more nodes.",
	"memory":    "Lower requirements.memory_mib, delete other instances, or ask an operator for more memory.",
	"cpu":       "Lower requirements.vcpus, delete other instances, or ask an operator for more CPUs.",
	"disk":      "Lower requirements.disk_mib, delete other instances, or ask an operator for more disk space.",

	"architecture": "Use an image for the nodes' architecture, correct requirements.architecture, or ask an operator for such a node.",
}

// remedyFor returns the remedy for the last filter, which refused the nodes that came closest.
func remedyFor(p *api.Placement) string {
	switch {
	case p.Permanent:
		return "Lower the workload's requirements, or ask an operator for a larger node."
	case len(p.Skipped) == 0:
		return "Ask an operator to add a node."
	}
	return cmp.Or(remedies[p.Skipped[len(p.Skipped)-1].Filter], "Ask an operator for a suitable node.")
}

// WorkloadStory explains in lines of text what would happen to new instances of a workload.
func WorkloadStory(e api.WorkloadExplanation) (lines []string) {
	p := e.Placement
	switch {
	case e.Problem != nil:
		return []string{e.Workload + " would be refused: " + e.Problem.Error()}
	case p == nil:
		return nil
	}
	why, passedOver := cutSkipped(p.Explanation)
	nodes := joinNodes(p.Nodes, func(n api.PlacedOn) string { return fmt.Sprintf("%d to %s", n.Instances, n.Hostname) })
	switch {
	case len(p.Nodes) == 0:
		lines = append(lines, e.Workload+" would get no node: "+p.Refusal)
	case e.Count == 1:
		lines = append(lines, e.Workload+" would go to "+p.Nodes[0].Hostname+": "+why)
	case p.Nodes[0].Instances == 0: // only operators get the numbers
		all := "all"
		if p.Refusal != "" {
			all = "not all"
		}
		lines = append(lines,
			fmt.Sprintf("%s %d instances of %s would be placed", all, e.Count, e.Workload),
			"the first would go to "+p.Nodes[0].Hostname+": "+why)
	default:
		lines = append(lines,
			fmt.Sprintf("%d of %d instances of %s would be placed: %s", p.Placed, e.Count, e.Workload, nodes),
			"the first would go to "+p.Nodes[0].Hostname+": "+why)
	}
	if len(p.Shares) > 0 {
		lines = append(lines, "allocated, with it: "+shares(p.Shares))
	}
	if passedOver != "" {
		lines = append(lines, "passed over: "+passedOver)
	}
	if p.Refusal != "" && len(p.Nodes) > 0 {
		lines = append(lines, "the rest would get no node: "+skipped(p.Skipped))
	}
	if p.Refusal != "" {
		lines = append(lines, remedyFor(p))
	} else if e.CNCIRefusal != "" {
		lines = append(lines, "it would not start, because the CNCI of its new subnet would get no node: "+e.CNCIRefusal, "Ask an operator for a network node with room.")
	}
	return lines
}

func shares(nodes []api.NodeShare) string {
	return joinNodes(nodes, func(n api.NodeShare) string {
		text := fmt.Sprintf("%s %.0f %%", n.Hostname, 100*n.Share)
		switch {
		case n.Cost < 0:
			text += " (load unknown)"
		case n.Cost > 0:
			text += fmt.Sprintf(" (cost %.3g)", n.Cost)
		}
		return text
	})
}

func joinNodes[T any](nodes []T, text func(T) string) string {
	var parts []string
	for _, n := range nodes[:min(len(nodes), shownNodes)] {
		parts = append(parts, text(n))
	}
	if len(nodes) > shownNodes {
		parts = append(parts, "…")
	}
	return strings.Join(parts, ", ")
}

func skipped(filters []api.SkippedNodes) string {
	var parts []string
	for _, f := range filters {
		parts = append(parts, fmt.Sprintf("%d %s", f.Nodes, f.Description))
	}
	return strings.Join(parts, ", ")
}
