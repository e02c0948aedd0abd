package members

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// promotionsClaim is written by every promotion, so that two at once conflict.
const promotionsClaim = "promotions"

func newTask(kind cluster.MachineTaskKind) cluster.MachineTask {
	return cluster.MachineTask{Kind: kind, ID: rand.Text()}
}

// Promote begins to make nodes controllers, all or none, and returns those controllers. For a node
// that has a row, it continues the promotion, starts a failed one again, or calls off a demotion.
func (m *Manager) Promote(ctx context.Context, refs []string) (promoted []Status, err error) {
	if m.Unfit != nil {
		return nil, m.Unfit
	}
	if len(refs) == 0 {
		return nil, cluster.Problems{{Path: "nodes", Problem: "name at least one node"}}
	}
	err = m.update(ctx, func(tx store.Tx) error {
		if state.RotationOf(tx).Compromised {
			return state.ErrRecovering
		}
		var ids []string
		for _, ref := range refs {
			n, err := onlyNode(tx, ref)
			if err != nil {
				return err
			}
			if slices.Contains(ids, n.ID) {
				continue
			}
			ids = append(ids, n.ID)
			if err := m.promote(tx, n); err != nil {
				return err
			}
		}
		promoted = slices.DeleteFunc(m.statuses(tx), func(s Status) bool { return !slices.Contains(ids, s.ID) })
		return nil
	})
	if err != nil {
		return nil, err
	}
	return promoted, nil
}

// onlyNode finds a node by its id, or by a name that fits no other. Nodes choose their own names,
// so preferring a whole name to a short one would let one node take another's promotion.
func onlyNode(r store.Reader, ref string) (cluster.Node, error) {
	if n, err := state.Nodes.Get(r, ref); err == nil {
		return n, nil
	}
	var id string
	var names []string
	for n := range state.Nodes.By(r, state.ByName, state.ShortHost(ref)) {
		if cluster.IsHost(ref, n.Hostname) {
			id, names = n.ID, append(names, n.Hostname+" ("+n.ID+")")
		}
	}
	switch len(names) {
	case 0:
		return cluster.Node{}, state.NoSuch("node", ref)
	case 1:
		return state.Nodes.Get(r, id)
	}
	return cluster.Node{}, fmt.Errorf("node %q: %w", ref, state.Conflictf("the name is ambiguous: %s; use the id", strings.Join(names, ", ")))
}

func (m *Manager) promote(tx store.Tx, n cluster.Node) error {
	if n.ID == m.Self && state.Controllers.Len(tx) == 0 {
		return nil
	}
	if err := m.share(tx); err != nil {
		return err
	}
	all := load(tx)
	e, known := all.find(n.ID)
	if isVoter(e) && stays(e) {
		return nil
	}
	e.Node, e.machine = n.ID, n
	if err := m.admit(all, e); err != nil {
		return fmt.Errorf("node %q: %w", e.name(), err)
	}
	var news cluster.Event
	switch {
	case !known, e.Role == cluster.ControllerPromoting && !isJoining(e):
		e.Controller = cluster.Controller{
			Node:   n.ID,
			Role:   cluster.ControllerPromoting,
			Ticket: rand.Text(),
			Task:   newTask(cluster.TaskJoin),
			Report: cluster.ControllerReport{Identities: e.Report.Identities},
		}
		news = event(e, cluster.Info, "ControllerPromoting", "is being promoted, and may fetch the CA's key")
	case e.Demote:
		news = event(e, cluster.Info, "ControllerPromoting", "is no longer being demoted")
	}
	if e.Task.Kind != "" && (e.Problem != "" || e.Demote) { // a new id ends the launcher's backoff
		e.Task, e.Problem = newTask(e.Task.Kind), ""
	}
	if e.Demote = false; !isVoter(e) {
		e.Since = time.Now().UTC()
	}
	claim := state.Claim{Key: promotionsClaim, Owner: n.ID}
	return errors.Join(state.Claims.Put(tx, claim), state.Controllers.Put(tx, e.Controller), state.PutEvent(tx, news))
}

// share gives a lone controller the task of restarting so that others can join its store, or
// retries that task.
func (m *Manager) share(tx store.Tx) error {
	row, err := state.Controllers.Get(tx, m.Self)
	sharing := row.Task.Kind == cluster.TaskShare
	switch {
	case state.Controllers.Len(tx) == 0:
		row = m.ownRow()
	case err != nil, sharing && row.Problem == "", !sharing && m.Raft != nil:
		return nil
	}
	n, err := state.Nodes.Get(tx, m.Self)
	if err != nil {
		return ErrNoLauncher
	}
	if err := m.checkLauncher(n); err != nil {
		return fmt.Errorf("node %q, which has the controller: %w", state.NodeName(n), err)
	}
	row.Task, row.Problem = newTask(cluster.TaskShare), ""
	return state.Controllers.Put(tx, row)
}

// checkLauncher returns an error unless a node can carry out a task now.
func (m *Manager) checkLauncher(n cluster.Node) error {
	switch {
	case n.State == cluster.NodeMissing:
		return state.Conflictf("it is not connected; start its launcher first")
	case n.Version != m.Version:
		return state.Conflictf("it runs version %q, and the controller %q; upgrade so that they match", n.Version, m.Version)
	case !slices.Contains(n.Features, cluster.FeatureControllers):
		return state.Conflictf("its launcher is too old to start a controller; upgrade it first")
	}
	return nil
}

// admit returns an error if a node cannot be promoted.
func (m *Manager) admit(all roster, e entry) error {
	others := all.without(e.Node).where(func(other entry) bool { return other.Role != cluster.ControllerRemoved })
	switch {
	case e.Role == cluster.ControllerRemoved:
		return state.Conflictf("it was demoted, and has not erased its files yet; repeat the command when `ciao list controllers` no longer shows it")
	case e.machine.Leaving:
		return state.Conflictf("it is leaving the cluster; run `ciao uncordon NODE` first to keep it")
	case isVoter(e) && len(others.where(isVoter, stays))+min(1, len(others.candidates())) >= maxVoters:
		return state.Conflictf("another controller is taking its vote; promote it again when its demotion has finished")
	case isMember(e) && e.Task.Kind != cluster.TaskJoin:
		return nil // its machine has nothing to do
	case len(others) >= cluster.MaxControllers:
		return state.Conflictf("a cluster has at most %d controllers, of which %d vote; demote one first", cluster.MaxControllers, maxVoters)
	}
	for _, other := range others {
		shared := func(a netip.Addr) bool { return !a.IsLoopback() && slices.Contains(other.machine.Underlay, a) }
		if at := slices.IndexFunc(e.machine.Underlay, shared); at >= 0 {
			return state.Conflictf("controller %s has the same address, %s; demote that one first, or change the address", other.name(), e.machine.Underlay[at])
		}
	}
	return m.checkLauncher(e.machine)
}
