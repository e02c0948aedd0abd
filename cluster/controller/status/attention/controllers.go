package attention

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Controller returns the concern about controller c, or nil. n is its node, or zero if the node was
// deleted; all lists every controller.
func Controller(c cluster.Controller, n cluster.Node, all []cluster.Controller) *cluster.Concern {
	name := cmp.Or(n.Hostname, c.Node)
	about := func(severity cluster.Severity, cause cluster.Cause, summary, detail, advice string) *cluster.Concern {
		next := step(advice, "show", "controller", name)
		next.Ref = c.Node // host names need not be unique
		return concern(severity, cause, summary, detail, c.Down, next)
	}
	unreached := slices.IndexFunc(all, func(other cluster.Controller) bool {
		return other.MemberRuns() && slices.Contains(c.Report.Unreached, other.Member)
	})
	slowDisk := fmt.Sprintf("its disk is slow: a sync of the store takes %v", c.Report.SlowDisk)
	const relieveDisk = "Reduce the load on that machine's disk, or check it for faults"
	switch {
	case c.Role == cluster.ControllerRemoved && c.Problem != "":
		return about(cluster.Warning, cluster.CauseFailed, "the demoted controller cannot erase the CA's key",
			c.Problem, "Remove the cause, and demote it again")
	case c.Role == cluster.ControllerRemoved && n.State == cluster.NodeMissing:
		return about(cluster.Warning, cluster.CauseStuck, "the demoted controller may still have the CA's key", "", "Bring its node back, or delete the node")
	case c.Demote:
		return nil
	case c.Task.Kind == cluster.TaskShare && c.Problem != "":
		return about(cluster.Warning, cluster.CauseFailed, "the controller cannot share its store", c.Problem, "Remove the cause, and repeat the promotion")
	case c.Problem != "" && c.Task.Kind != cluster.TaskAdopt:
		return about(cluster.Warning, cluster.CauseFailed, "its promotion has failed", c.Problem, "Remove the cause and promote it again, or demote it")
	case c.Task.Kind == cluster.TaskJoin:
		return nil
	case !c.Down.IsZero():
		return about(cluster.Error, cluster.CauseControllerDown, "the controller does not answer", "", bringBack(c, n))
	case c.Report.DiskProblem != "":
		return about(cluster.Error, cluster.CauseStoreDisk, "the controller cannot write to its disk", c.Report.DiskProblem,
			"Check that machine's kernel log, and repair the disk; the controller then recovers by itself")
	case c.Report.SlowDisk > 0 && c.Report.Cause == cluster.CauseNoQuorum:
		return about(cluster.Error, cluster.CauseStoreSlow, "the controller does not serve requests, because "+slowDisk, "", relieveDisk)
	case c.Report.Cause == cluster.CauseStoreDisk:
		return about(cluster.Error, c.Report.Cause, "the controller has stopped, because its disk is full", "", "Free some space; it then recovers by itself")
	case c.Report.Cause == cluster.CauseOutdated:
		return about(cluster.Warning, c.Report.Cause, "the controller is too old for the store", c.Report.Reason, "Upgrade it")
	case c.Report.Cause != "":
		return about(cluster.Error, c.Report.Cause, "the controller does not serve requests", c.Report.Reason, "Check its connections to the other controllers")
	case c.Report.SlowDisk > 0:
		return about(cluster.Warning, cluster.CauseStoreSlow, slowDisk, "", relieveDisk)
	case unreached >= 0:
		detail := "no connection to " + all[unreached].Addresses.Store
		return about(cluster.Warning, cluster.CauseUnreachable, "the controller cannot reach another one", detail, "Check the route, the firewall and the MTU")
	case c.Report.NoScheduler && c.Task.Kind == "":
		return about(cluster.Warning, cluster.CauseNoScheduler, "the controller cannot lead, because its scheduler does not answer", "", "Start its scheduler")
	case c.Report.FileProblem != "":
		return about(cluster.Warning, cluster.CauseSettings, "its cluster file is invalid, so its daemons cannot restart",
			c.Report.FileProblem, "Correct the file")
	case len(c.Report.Differing) > 0 && (c.Task.Kind == "" || c.Problem != ""):
		summary := "its settings differ from the cluster's in " + strings.Join(c.Report.Differing, ", ")
		return about(cluster.Warning, cluster.CauseSettings, summary, c.Problem, "Bring all voters up, or correct its cluster file and restart it")
	}
	return nil
}

// Quorum returns the concern about the cluster's voters, or nil.
func Quorum(all []cluster.Controller) *cluster.Concern {
	voters, running, changing := 0, 0, false
	for _, c := range all {
		if c.Role != cluster.ControllerVoter {
			continue
		}
		voters, changing = voters+1, changing || c.Demote
		if c.MemberRuns() {
			running++
		}
	}
	warn := func(cause cluster.Cause, summary, advice string) *cluster.Concern {
		return concern(cluster.Warning, cause, summary, "", time.Time{}, cluster.NextStep{Advice: advice, Command: "ciao list controllers", Kind: "controller"})
	}
	switch {
	case voters > 2 && running <= voters/2+1:
		summary := fmt.Sprintf("only %d of %d voters are up, so one more failure stops the API", running, voters)
		return warn(cluster.CauseNoMargin, summary, "Bring the others back, or replace them")
	case changing:
		return nil
	case voters == 2:
		return warn(cluster.CauseEvenVoters, "with 2 voters, the failure of either stops the API", "Promote another node, or demote one")
	case voters > 0 && voters%2 == 0:
		return warn(cluster.CauseEvenVoters, fmt.Sprintf("%d voters tolerate no more failures than %d", voters, voters-1),
			"Promote another node, or demote one")
	}
	return nil
}

// CutOff is the concern about a missing node whose controller another one still reaches. witness is
// the node of that one.
func CutOff(n, leader, witness cluster.Node) *cluster.Concern {
	summary := fmt.Sprintf("the node is missing, because the leader on %s cannot reach it; it still runs, and %s reaches it", leader.Hostname, witness.Hostname)
	next := step("Check the network between the two machines; do not mark the node as lost", "show", "node", n.Hostname)
	next.Ref = n.ID // host names need not be unique
	return concern(cluster.Error, cluster.CauseMissing, summary, "", n.Seen, next)
}

// bringBack returns the advice for a controller that is down. If its node reports a different IP
// address, either the machine's address has changed, or its tunnels use a separate network.
func bringBack(c cluster.Controller, n cluster.Node) string {
	api, err := netip.ParseAddrPort(c.Addresses.API)
	if err != nil || n.State == cluster.NodeMissing || len(n.Underlay) == 0 || slices.Contains(n.Underlay, api.Addr()) {
		return "Bring it back, or promote another node and demote it"
	}
	return fmt.Sprintf("If its machine no longer has the address %s, run `sudo ciao init --address ADDRESS` there with the new one; "+
		"otherwise bring it back, or promote another node and demote it", api.Addr())
}
