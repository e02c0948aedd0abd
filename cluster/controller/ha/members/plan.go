package members

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// facts holds all inputs of a plan.
type facts struct {
	roster   roster
	self     string   // the leader's node
	selfID   uint64   // the leader's member; zero until it shares its store
	members  []Member // read before the roster
	seen     map[uint64]observation
	settings string // identifies the stored settings

	now               time.Time
	window, downAfter time.Duration
	newTask           func(cluster.MachineTaskKind) cluster.MachineTask
}

// action is a change of the store's membership.
type action int

const (
	rest action = iota
	addLearner
	giveVote
	removeMember
)

type step struct {
	action  action
	member  uint64
	address string // of a new learner
}

// decision is what the leader does next: it commits the rows and events, and then takes the step.
type decision struct {
	rows   []cluster.Controller // those that change
	events []cluster.Event
	step   step
	// lone means that the leader's row is deleted: it has failed to share its store, and no other
	// controller is waiting to join.
	lone bool
}

// planner holds the roster as the plan changes it.
type planner struct {
	facts
	decision
}

// plan brings the rows up to date with the probes and the store's membership, and chooses at most
// one change of that membership.
func plan(f facts) decision {
	p := planner{facts: f}
	p.roster = slices.Clone(f.roster)
	for i := range p.roster {
		e := &p.roster[i]
		p.followMember(e)
		p.followPromotion(e)
		p.followProbe(e)
	}
	p.withdrawAdoption()
	p.lone = p.selfID == 0 && len(p.roster) == 1 && p.roster[0].Node == p.self && isSharing(p.roster[0]) && p.roster[0].Problem != ""
	if p.selfID != 0 {
		latest := p.latest()
		if p.step = p.nextStep(latest); p.step.action == rest {
			p.orderAdoption(latest)
		}
	}
	for i, e := range p.roster {
		if !reflect.DeepEqual(e.Controller, f.roster[i].Controller) {
			p.rows = append(p.rows, e.Controller)
		}
	}
	return p.decision
}

func (p *planner) tell(e *entry, severity cluster.Severity, reason, format string, args ...any) {
	p.events = append(p.events, event(*e, severity, reason, format, args...))
}

func (p *planner) member(id uint64) (Member, bool) {
	for _, m := range p.members {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// strays are the members without a row.
func (p *planner) strays() []Member {
	return slices.DeleteFunc(slices.Clone(p.members), func(m Member) bool {
		return m.ID == p.selfID || p.roster.has(func(e entry) bool { return e.Member == m.ID })
	})
}

// followMember updates a row to match the store's membership, which this leader or an earlier one
// may have changed.
func (p *planner) followMember(e *entry) {
	if p.selfID == 0 {
		return
	}
	m, exists := p.member(e.Member)
	switch {
	case e.Node == p.self && isVoter(*e):
		e.Member = p.selfID
	case e.Member == 0 && isJoining(*e):
		for _, stray := range p.strays() {
			if stray.Learner && !stray.Started && stray.Address == e.Addresses.Store {
				e.Role, e.Member = cluster.ControllerLearner, stray.ID
			}
		}
	case e.Member == 0:
	case !exists && e.Demote:
		p.retire(e)
	case !exists && isLearner(*e) && expired(e.Controller, p.now, p.window):
		p.events = append(p.events, e.fail(p.whyLate(*e)))
	case !exists:
		p.events = append(p.events, e.fail("its member was removed from the store"))
	case !m.Learner && isLearner(*e):
		e.Role, e.Since = cluster.ControllerVoter, p.now.UTC()
		p.tell(e, cluster.Info, "ControllerPromoted", "has a vote")
	}
}

// followPromotion ends promotions that have no member yet, if they are withdrawn or too old.
func (p *planner) followPromotion(e *entry) {
	switch {
	case e.Role != cluster.ControllerPromoting:
	case e.Demote:
		p.retire(e)
	case isJoining(*e) && expired(e.Controller, p.now, p.window):
		p.events = append(p.events, e.fail(p.whyLate(*e)))
	}
}

func (p *planner) whyLate(e entry) string {
	return "it did not come up within " + p.window.String() + ": " + cmp.Or(p.roster.failure(e), p.roster.waiting(e))
}

// retire records that a demoted controller has left the store. [Manager.dismiss] finishes the
// demotion.
func (p *planner) retire(e *entry) {
	e.Role, e.Since, e.Member, e.Task, e.Problem = cluster.ControllerRemoved, p.now.UTC(), 0, cluster.MachineTask{}, ""
	e.Down, e.Report = time.Time{}, cluster.ControllerReport{Identities: e.Report.Identities}
	p.tell(e, cluster.Info, "ControllerDemoted", "was demoted")
}

// followProbe records a report once two consecutive probes agree, and marks a controller as down
// after a sustained silence.
func (p *planner) followProbe(e *entry) {
	if !isMember(*e) {
		return
	}
	o, before := p.seen[e.Member], *e
	starting := isLearner(*e) && e.Report.Node == ""
	switch {
	case o.steady:
		e.Down, e.Report = time.Time{}, o.report
		// A certificate stays valid after its file is deleted or replaced, so keep earlier
		// identities.
		e.Report.Identities = slices.Clone(o.report.Identities)
		for _, id := range before.Report.Identities {
			if !slices.Contains(e.Report.Identities, id) && len(e.Report.Identities) < maxListed {
				e.Report.Identities = append(e.Report.Identities, id)
			}
		}
	case !o.silent.IsZero() && p.now.Sub(o.silent) >= p.downAfter && e.Down.IsZero() && !starting:
		e.Down = o.silent.UTC()
		p.tell(e, cluster.Error, "ControllerDown", "does not answer at %s", e.Addresses.API)
		return
	}
	switch changed := e.Report.Cause != before.Report.Cause || e.Down != before.Down; {
	case !changed, isJoining(*e):
	case e.Report.Cause != "":
		p.tell(e, cluster.Error, "ControllerImpaired", "does not serve requests: %s", e.Report.Reason)
	default:
		p.tell(e, cluster.Info, "ControllerRecovered", "serves requests again")
	}
}

// latest is the roster without the delay that keeps rows from flapping: a member counts as down
// unless its last two answers agree.
func (p *planner) latest() roster {
	all := slices.Clone(p.roster)
	for i, e := range all {
		if m, _ := p.member(e.Member); !p.seen[e.Member].steady || !m.Started {
			all[i].Down = p.now
		}
	}
	return all
}

// nextStep removes learners and stopped voters before it gives votes, and gives votes before it
// removes a voter that is up. In that order no step lowers the number of failures that the store
// tolerates, unless the final membership does.
func (p *planner) nextStep(all roster) step {
	if strays := p.strays(); len(strays) > 0 {
		return p.removeStray(all, strays)
	}
	// A controller that has only missed a probe may still have the only copy of an image.
	removable := func(e entry) bool {
		recorded, _ := p.roster.find(e.Node)
		return e.Demote && isMember(e) && e.Member != p.selfID && all.unremovable(e) == "" && p.roster.unremovable(recorded) == ""
	}
	for _, e := range all {
		if p.stuck(e) || removable(e) && (isLearner(e) || stopped(e)) {
			return step{action: removeMember, member: e.Member}
		}
	}
	if e, found := all.nextVoter(); found {
		return step{action: giveVote, member: e.Member}
	}
	if leaving := all.where(removable); len(leaving) > 0 {
		return step{action: removeMember, member: leaving[0].Member}
	}
	for _, e := range all.where(isJoining) {
		taken := slices.ContainsFunc(p.members, func(m Member) bool { return m.Address == e.Addresses.Store })
		if e.Member == 0 && e.Addresses.Store != "" && !taken && !all.has(isSharing) && len(all.where(isLearner)) < maxLearners {
			return step{action: addLearner, address: e.Addresses.Store}
		}
	}
	return step{}
}

// stuck reports whether a learner has not come up in time. It would take a place from others.
func (p *planner) stuck(e entry) bool {
	m, _ := p.member(e.Member)
	return isLearner(e) && expired(e.Controller, p.now, p.window) && (e.Task.Kind == cluster.TaskJoin || !m.Started || e.Report.Node == "")
}

// removeStray removes a member without a row. A stray voter counts as down, because nobody probes
// it.
func (p *planner) removeStray(all roster, strays []Member) step {
	for _, m := range strays {
		if m.Learner {
			return step{action: removeMember, member: m.ID}
		}
	}
	if voters := all.where(isVoter); voters.hasQuorum(len(voters) + len(strays) - 1) {
		return step{action: removeMember, member: strays[0].ID}
	}
	return step{}
}

func isAdopting(e entry) bool { return e.Task.Kind == cluster.TaskAdopt }
func canRestart(e entry) bool { return e.Report.FileProblem == "" }

// withdrawAdoption cancels an adoption task whose restart has become unsafe or unnecessary.
func (p *planner) withdrawAdoption() {
	for i, e := range p.roster {
		others := p.roster.without(e.Node).where(isVoter)
		corrected := e.Problem != "" && len(e.Report.Differing) == 0
		if isAdopting(e) && (corrected || e.Demote || !canRestart(e) || len(others.where(stays, runs)) < len(others)) {
			p.roster[i].Task, p.roster[i].Problem, p.roster[i].Adopted = cluster.MachineTask{}, "", ""
		}
	}
}

// orderAdoption tells one controller to restart with the cluster's settings, while all voters are
// up and no machine has another task. The leader is the last, so that it changes only once.
func (p *planner) orderAdoption(all roster) {
	busy := func(e entry) bool { return isMember(e) && (e.Task.Kind != "" || e.Demote) }
	if all.has(busy) || all.unsound(nil) != "" || len(all.where(isVoter, entry.Serves)) < len(all.where(isVoter)) {
		return
	}
	due := all.where(entry.Serves, entry.connected, canRestart, func(e entry) bool { return len(e.Report.Differing) > 0 && e.Adopted != p.settings })
	if others := due.without(p.self); len(others) > 0 {
		due = others
	}
	if len(due) == 0 {
		return
	}
	e := &p.roster[slices.IndexFunc(p.roster, func(e entry) bool { return e.Node == due[0].Node })]
	e.Task, e.Adopted = p.newTask(cluster.TaskAdopt), p.settings
	p.tell(e, cluster.Info, "ControllerAdopting", "restarts with the cluster's settings")
}
