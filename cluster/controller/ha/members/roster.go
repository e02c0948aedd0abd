package members

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// entry is a controller with its node, which is zero if it was deleted.
type entry struct {
	cluster.Controller
	machine cluster.Node
}

func (e entry) name() string    { return cmp.Or(e.machine.Hostname, e.Node) }
func (e entry) deleted() bool   { return e.machine.ID == "" }
func (e entry) connected() bool { return !e.deleted() && e.machine.State != cluster.NodeMissing }

func isVoter(e entry) bool   { return e.Role == cluster.ControllerVoter }
func isLearner(e entry) bool { return e.Role == cluster.ControllerLearner }
func isMember(e entry) bool  { return isVoter(e) || isLearner(e) }
func isJoining(e entry) bool { return e.Task.Kind == cluster.TaskJoin && !e.Demote }
func isSharing(e entry) bool { return e.Task.Kind == cluster.TaskShare }
func stays(e entry) bool     { return !e.Demote }
func canLead(e entry) bool   { return e.Serves() && !e.Report.NoScheduler }

// roster is all controllers, in order of their nodes' ids.
type roster []entry

// load reads the roster. In a transaction it protects the rows, but not the absence of others.
func load(r store.Reader) (all roster) {
	for row := range state.Controllers.All(r) {
		state.Controllers.Has(r, row.Node)
		machine, _ := state.Nodes.Get(r, row.Node) // it may have been deleted
		all = append(all, entry{Controller: row, machine: machine})
	}
	return all
}

// where returns the entries that meet all conditions.
func (r roster) where(conditions ...func(entry) bool) (found roster) {
	for _, e := range r {
		if !slices.ContainsFunc(conditions, func(holds func(entry) bool) bool { return !holds(e) }) {
			found = append(found, e)
		}
	}
	return found
}

func (r roster) has(conditions ...func(entry) bool) bool { return len(r.where(conditions...)) > 0 }

func (r roster) without(node string) roster {
	return r.where(func(e entry) bool { return e.Node != node })
}

func (r roster) find(node string) (entry, bool) {
	for _, e := range r {
		if e.Node == node {
			return e, true
		}
	}
	return entry{}, false
}

// named finds a controller by the id or the name of its node.
func (r roster) named(ref string) (entry, error) {
	if e, found := r.find(ref); found {
		return e, nil
	}
	found := r.where(func(e entry) bool { return ref != "" && cluster.IsHost(ref, e.machine.Hostname) })
	if len(found) > 1 {
		found = found.where(func(e entry) bool { return strings.EqualFold(ref, e.machine.Hostname) })
		if len(found) != 1 {
			return entry{}, fmt.Errorf("controller %q: %w", ref, state.Conflictf("the name is ambiguous; use the full name or the id"))
		}
	}
	if len(found) == 0 {
		return entry{}, state.NoSuch("controller", ref)
	}
	return found[0], nil
}

func (r roster) names() string {
	var names []string
	for _, e := range r {
		names = append(names, e.name())
	}
	return strings.Join(names, ", ")
}

// Stands reports whether a node's controller may lead. A voter that is being demoted may lead only
// if no other voter can. Failures are not recorded while there is no leader, so the caller passes
// the members that it cannot reach.
func Stands(r store.Reader, node string, unreached []uint64) bool {
	all := load(r)
	e, _ := all.find(node)
	reached := func(other entry) bool { return !slices.Contains(unreached, other.Member) }
	return len(all) == 0 || isVoter(e) && (stays(e) || !all.has(isVoter, stays, canLead, reached))
}

// AnyLeads reports whether one of the given members of the store has a controller that could lead.
func AnyLeads(r store.Reader, ids []uint64) bool {
	return len(ids) > 0 && load(r).has(isVoter, stays, canLead, func(e entry) bool { return slices.Contains(ids, e.Member) })
}

// LeaderNode returns the id of the leader's node. It is empty if there is no leader, or no node was
// ever promoted.
func LeaderNode(r store.Reader) string {
	voters := load(r).where(isVoter)
	if len(voters) > 1 {
		office, _ := state.Offices.Get(r, state.Leader) // without it nobody leads
		voters = voters.where(func(e entry) bool { return e.Addresses.API == office.Holder })
	}
	if len(voters) == 0 {
		return ""
	}
	return voters[0].Node
}

// Addresses returns the addresses of the learners and voters, the leader's first. It returns nil if
// no node was ever promoted.
func Addresses(r store.Reader) (all []cluster.ControllerAddresses) {
	leader := LeaderNode(r)
	for row := range state.Controllers.All(r) {
		switch {
		case row.Node == leader:
			all = slices.Insert(all, 0, row.Addresses)
		case isMember(entry{Controller: row}):
			all = append(all, row.Addresses)
		}
	}
	return all
}
