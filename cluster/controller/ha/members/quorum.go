package members

import (
	"fmt"
	"slices"
)

// The rules in this file serve both the plan, which applies them to the latest probes, and the use
// cases, which apply them to the rows. An obstacle is a sentence for the operator, or empty.

func majority(voters int) int { return voters/2 + 1 }

func runs(e entry) bool    { return e.MemberRuns() }
func stopped(e entry) bool { return !e.MemberRuns() }

// gap describes a failed connection between two members, in either direction; empty if there is
// none.
func gap(a, b entry) string {
	for _, pair := range [][2]entry{{a, b}, {b, a}} {
		if from, to := pair[0], pair[1]; slices.Contains(from.Report.Unreached, to.Member) {
			return fmt.Sprintf("%s cannot connect to the store of %s at %s; check the route and the firewall", from.name(), to.name(), to.Addresses.Store)
		}
	}
	return ""
}

// gapTo returns the first gap between a member and the others.
func (r roster) gapTo(e entry) string {
	for _, other := range r.without(e.Node) {
		if why := gap(e, other); why != "" {
			return why
		}
	}
	return ""
}

// unready returns the reason why a learner is not ready to vote; empty if it is ready.
func (r roster) unready(learner entry) string {
	switch {
	case isJoining(learner):
		return "its machine is starting the controller"
	case learner.Report.Reason != "" && learner.Down.IsZero():
		return "its controller does not serve requests: " + learner.Report.Reason
	case !learner.Serves():
		return "its controller does not answer at " + learner.Addresses.API
	case learner.Report.NoScheduler:
		return "its scheduler does not answer"
	}
	return r.where(isVoter, runs).gapTo(learner)
}

// candidates are the learners that are ready to vote.
func (r roster) candidates() roster {
	return r.where(isLearner, stays, func(e entry) bool { return r.unready(e) == "" })
}

// wanted returns how many learners must become voters to reach the next odd number of voters, not
// counting those being demoted. It is zero once there are maxVoters.
func (r roster) wanted() int {
	if staying := len(r.where(isVoter, stays)); staying < maxVoters {
		return 1 + staying%2
	}
	return 0
}

// unsound returns the reason why ready learners cannot safely become voters; empty if they can.
func (r roster) unsound(learners roster) string {
	voters := r.where(isVoter)
	if down := voters.where(stopped); len(down) > 0 {
		return fmt.Sprintf("voters are down (%s); bring them back, or demote them", down.names())
	}
	all := slices.Concat(voters, learners)
	for _, e := range all {
		if why := all.gapTo(e); why != "" {
			return why
		}
	}
	return ""
}

// nextVoter returns the learner that gets its vote now.
func (r roster) nextVoter() (entry, bool) {
	wanted, ready := r.wanted(), r.candidates()
	if wanted == 0 || len(ready) < wanted || r.unsound(ready[:wanted]) != "" {
		return entry{}, false
	}
	return ready[0], true
}

// hasQuorum reports whether one of the voters can lead a majority of a store with total voters.
func (r roster) hasQuorum(total int) bool {
	running := r.where(runs)
	return running.has(canLead, func(leader entry) bool {
		return len(running.where(func(e entry) bool { return gap(leader, e) == "" })) >= majority(total)
	})
}

// costsQuorum returns the reason why the voters in r would have no quorum on their own; empty if
// they would have one.
func (r roster) costsQuorum() string {
	running := r.where(runs)
	switch {
	case r.hasQuorum(len(r)):
		return ""
	case len(running) < majority(len(r)):
		return fmt.Sprintf("only %d of the %d remaining voters would be up, which is no quorum; first bring back or demote %s",
			len(running), len(r), r.where(stopped).names())
	case !r.has(canLead):
		return "none of the remaining voters can lead; first repair what `ciao status` reports"
	}
	return "the remaining voters cannot connect to each other; first check the routes and the firewalls"
}

// unremovable returns the obstacle to removing the member of a controller that is being demoted.
func (r roster) unremovable(e entry) string {
	others := r.without(e.Node)
	if isVoter(e) {
		if !others.has(isVoter, stays, canLead) {
			return "no other voter can lead yet"
		}
		if why := others.where(isVoter).costsQuorum(); why != "" {
			return why
		}
	}
	// Its images are erased with it, and may be the only copies.
	complete := func(other entry) bool { return other.Serves() && other.Report.MissingImages <= e.Report.MissingImages }
	if e.Serves() && !others.has(isMember, stays, complete) {
		return "the other controllers are fetching images"
	}
	return ""
}
