package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var errLast = state.Conflictf("it is the last controller; promote another node first, and wait until that is ready")

// Demote begins to make a controller a plain node, or tries a failed demotion again. It is refused
// for the last controller, and if it would cost the quorum.
func (m *Manager) Demote(ctx context.Context, ref string) error {
	if errors.Is(m.Unfit, ErrExternalStore) {
		return m.Unfit
	}
	return m.update(ctx, func(tx store.Tx) error {
		all := load(tx)
		if len(all) == 0 {
			all = roster{m.lone(tx)}
		}
		e, err := all.named(ref)
		if err != nil {
			return err
		}
		return all.demote(tx, e)
	})
}

func (r roster) demote(tx store.Tx, e entry) error {
	if e.Task.Kind == cluster.TaskErase && e.Problem != "" {
		e.Task, e.Problem = newTask(cluster.TaskErase), ""
		return state.Controllers.Put(tx, e.Controller)
	}
	if err := r.checkDemotion(e); err != nil || e.Demote {
		return err
	}
	e.Demote, e.Problem = true, ""
	return errors.Join(state.Controllers.Put(tx, e.Controller), state.PutEvent(tx, event(e, cluster.Info, "ControllerDemoting", "is being demoted")))
}

// checkDemotion returns an error if the remaining controllers cannot do without e.
func (r roster) checkDemotion(e entry) error {
	voters := r.without(e.Node).where(isVoter, stays)
	var err error
	switch {
	case e.Demote, !isMember(e):
	case len(voters) == 0 && len(r.candidates().without(e.Node)) == 0:
		err = errLast
	case isVoter(e) && len(voters) > 0 && voters.costsQuorum() != "":
		err = state.Conflictf("%s", voters.costsQuorum())
	}
	return cluster.Wrap(err, "controller %q", e.name())
}

// Release demotes the controller of a node that is deleted or leaves, if it has one. It is refused
// like [Manager.Demote].
func Release(tx store.Tx, node string) error {
	if !state.Controllers.Has(tx, node) {
		return nil
	}
	all := load(tx)
	if e, _ := all.find(node); !e.Demote {
		return all.demote(tx, e)
	}
	return nil
}

// CheckRelease returns the error that [Release] would, for a caller that has other steps to take
// first.
func CheckRelease(r store.Reader, node string) error {
	if !state.Controllers.Has(r, node) {
		return nil
	}
	all := load(r)
	e, _ := all.find(node)
	return all.checkDemotion(e)
}

// CheckReplace is [CheckRelease] for a joining machine that takes the name of a missing node. Its
// token does not entitle it to demote a controller that is still up.
func CheckReplace(r store.Reader, node string) error {
	if e, _ := load(r).find(node); isMember(e) && stays(e) && e.Down.IsZero() {
		return fmt.Errorf("node %q: %w", e.name(),
			state.Conflictf("its controller is still up; run `ciao demote node` first, or choose another name with --name"))
	}
	return CheckRelease(r, node)
}

// Membership explains why a node cannot stop its controller yet, such as "it is a voter". It
// returns "" if the node has no copy of the store.
func Membership(r store.Reader, node string) string {
	all := load(r)
	if e, _ := all.find(node); isMember(e) {
		return cmp.Or(all.waiting(e), "it is a "+string(e.Role))
	}
	return ""
}
