package subject

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// Hold stops an instance that has lost its own data with a node, so that only an explicit start can
// run it empty. If it was meant to run, the node is recorded as having refused it, and a restore of
// that data starts it again.
func Hold(i *cluster.Instance, node, reason string, now time.Time) {
	finished := i.State == cluster.Exited && (i.Service == "" || !i.Spec.OnExit.Restarts(i.ExitCode))
	if !IsHeld(*i) {
		i.Refusals = nil
	}
	if i.Desired == cluster.WantActive && !finished {
		i.Refusals = []cluster.Refusal{{Node: node, Reason: "it was lost with the instance's data"}}
	}
	state.Enter(i, cluster.Stopped, state.Clip(reason), now)
	i.Desired, i.Member.Restarting, i.Cause = cluster.WantStopped, false, cluster.CauseLocalData
}

// IsHeld reports whether an instance is still stopped by [Hold].
func IsHeld(i cluster.Instance) bool { return state.IsHeld(i) }

// InterruptedOn returns the lost node of a held instance that was meant to run; otherwise "".
func InterruptedOn(i cluster.Instance) string {
	if !IsHeld(i) || len(i.Refusals) == 0 {
		return ""
	}
	return i.Refusals[0].Node
}

// release ends the hold of an instance whose own data is being restored.
func release(i *cluster.Instance, now time.Time) {
	if InterruptedOn(*i) != "" && !i.Member.Kept && !i.Retired {
		state.Restart(i, now)
	} else {
		state.Enter(i, cluster.Stopped, "", now)
	}
}
