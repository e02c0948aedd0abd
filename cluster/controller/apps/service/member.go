package service

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// member is an instance of a service, with what its surroundings say about it.
type member struct {
	cluster.Instance
	away       bool // its node is not connected, or it is lost because it is stranded
	stranded   bool // a fault of its node affects it, and another node could take its place
	unjudged   bool // its node is away or impaired, or its CNCI is away, so failed checks prove nothing
	failsOver  bool // it is away, and restarts on another node with its volumes in Ceph
	evacuating bool // it can and must leave its node
	moving     bool // a move may stop it at any time
	movable    bool // its node's evacuation may begin a move of it
	misplaced  bool // the volumes or grants of the current revision are on another node
	restored   bool // its row is from a backup, so it may have been ready since
	restoring  bool // it waits for its data
	canPull    bool // its node can pull an image before an instance needs it
	carries    bool // its node can carry its VOLUME directories over to a new root

	lackingGrant     string               // a grant of the current revision that its node lacks
	nodeArchitecture cluster.Architecture // empty without a node

	needs       change // to run the current revision
	awaited     int    // the routed port on which it has yet to answer during its trial
	died        bool   // it has gone down during the watch of an update, and has not recovered
	edited      bool   // it is a step of the plan
	beyondQuota bool   // it is created even if that exceeds the quota
}

// onOtherArchitecture reports whether its node has the wrong architecture for a recipe.
func (m *member) onOtherArchitecture(recipe cluster.Recipe) bool {
	return m.nodeArchitecture != "" && !state.RecipeArchitecture(recipe).Allows(m.nodeArchitecture)
}

// leaving reports whether it is on its way out.
func (m *member) leaving() bool { return m.Retired || m.Desired == cluster.WantDeleted }

// stopped reports whether a user has stopped it.
func (m *member) stopped() bool {
	return m.Desired == cluster.WantStopped && !m.Retired && !m.Member.Restarting
}

// ended reports whether it has done its work, as its on_exit allows.
func (m *member) ended() bool { return m.exitedForGood() && m.ExitCode != nil && *m.ExitCode == 0 }

func (m *member) exitedForGood() bool {
	return m.State == cluster.Exited && m.Desired == cluster.WantActive && !m.Spec.OnExit.Restarts(m.ExitCode)
}

// good reports whether it counts towards the service's count.
func (m *member) good() bool { return m.awaited == 0 && m.passing() }

// passing is good, without regard to routes.
func (m *member) passing() bool {
	return !m.leaving() && (m.State == cluster.Active && m.Ready() || m.ended())
}

// Without a health check, a program counts as working only after it has stayed ready for a while.
// Being active proves less, because its node reports an exit late.
const (
	settleTime   = 500 * time.Millisecond
	recoveryTime = 5 * time.Second // after a crash
)

// settlesAt returns when a ready instance has stayed up for long enough; zero if it need not.
func (m *member) settlesAt() time.Time {
	switch {
	case m.Spec.Health.Explicit() || !m.Ready():
		return time.Time{}
	case m.Restarts > 0:
		return m.ReadySince().Add(recoveryTime)
	}
	return m.ReadySince().Add(settleTime)
}

func (m *member) onTrial() bool { return !m.Member.Trial.IsZero() }

func (m *member) outdated() bool { return m.needs > relabel }

// excused reports whether it may be working although it cannot be seen to.
func (m *member) excused() bool {
	return m.away || m.restoring || m.Departing || m.Arriving != "" || m.State == cluster.Missing || m.unjudged && m.State == cluster.Active && !m.good()
}

// data names what its deletion would discard; empty if nothing.
func (m *member) data() string {
	if what := state.DataAtStake(m.Instance); what != "" {
		return fmt.Sprintf("the %s of %s", what, m.Name)
	}
	return ""
}

// protected reports whether only a user may have it deleted.
func (m *member) protected() bool {
	return (m.Member.Served || m.restored || state.IsHeld(m.Instance) || m.passing()) && m.data() != ""
}

// lostTo reports whether a service creates another instance in its place. By default it does not do
// that for an instance with data, because an empty copy would answer in its name.
func (m *member) lostTo(s *cluster.Service) bool {
	gone := (m.State == cluster.Missing || m.stranded) && !m.stopped() || m.leaving() && m.away
	return gone && !m.failsOver && s.Lost() == cluster.ReplaceLost && (s.Spec.OnLost != "" || !m.protected())
}

// Replaces reports whether a service would create another instance in place of one whose node has
// died, and that does not fail over.
func Replaces(s cluster.Service, i cluster.Instance) bool {
	return (&member{Instance: i, stranded: true}).lostTo(&s)
}

// The value of an instance to its service, from lowest to highest.
const (
	broken = iota
	unready
	evacuated
	replaceable
	temporary
	stale
	sound
	irreplaceable
)

func (m *member) worth() int {
	switch {
	case !m.good() && (!m.Member.Served || m.awaited != 0 || m.cause() != ""):
		return broken
	case !m.good():
		return unready
	case m.evacuating:
		return evacuated
	case m.needs == replace:
		return replaceable
	case m.Member.Extra:
		return temporary
	case m.outdated():
		return stale
	}
	return sound
}

// trouble says why it is not ready. It may quote the instance's program.
func (m *member) trouble() string {
	switch {
	case m.leaving() && m.stranded:
		return "is deleted once an operator has repaired its node"
	case m.leaving() && m.away:
		return "may still run on a node that is not connected; if that node is gone for good, an operator can run `ciao evacuate --lost --restore`"
	case m.leaving():
		return "is being deleted"
	case m.Member.Restarting:
		return "is restarting"
	case m.stopped():
		return "is stopped; `ciao start instance " + m.Name + "` starts it"
	case m.awaited != 0 && m.Ready():
		return m.silence()
	case m.State == cluster.Active:
		return "is not ready: " + cmp.Or(m.Unready(), m.Reason)
	case m.State == cluster.Failed, m.State == cluster.Exited:
		return fmt.Sprintf("has %s: %s", m.State, m.Reason)
	case m.Reason != "":
		return fmt.Sprintf("is %s: %s", m.State, m.Reason)
	}
	return "is " + string(m.State)
}

// first orders true before false.
func first(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
