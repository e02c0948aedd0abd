package members

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// roundLimit bounds the calls of one round to the store.
const roundLimit = 20 * time.Second

// Run is the leader's loop.
func (m *Manager) Run(ctx context.Context, env loop.Env) error {
	return loop.Follow(store.MakingRoom(ctx), env, m.rounds(env.Store), state.Controllers)
}

// rounds returns the round of one term.
func (m *Manager) rounds(term store.Store) loop.Round {
	var seen map[uint64]observation
	var nextProbe time.Time
	return func(ctx context.Context) (due time.Time, err error) {
		if m.Unfit != nil && m.Raft == nil || state.Controllers.Len(term.Latest()) == 0 {
			return due, nil
		}
		if !time.Now().Before(nextProbe) {
			nextProbe = time.Now().Add(m.scaled(probeInterval))
			if m.Raft != nil {
				seen = m.probe(ctx, load(term.Latest()), seen)
			}
		}
		ctx, cancel := context.WithTimeout(ctx, max(roundLimit, m.scaled(roundLimit)))
		defer cancel()
		next, err := m.decide(ctx, term, seen)
		if err != nil {
			return due, err
		}
		if due = nextProbe; next.action != rest {
			due = time.Now()
		}
		return due, errors.Join(m.take(ctx, next), m.dismiss(ctx, term))
	}
}

// decide commits a plan, and returns its step. The transaction fails for a deposed leader, even if
// it writes nothing.
func (m *Manager) decide(ctx context.Context, term store.Store, seen map[uint64]observation) (next step, err error) {
	f := facts{self: m.Self, seen: seen, window: m.scaled(promotionWindow), downAfter: m.scaled(downAfter), newTask: newTask}
	if m.Raft != nil {
		f.selfID = m.Raft.ID()
		if f.members, err = m.Raft.Members(ctx); err != nil {
			return next, fmt.Errorf("list the store's members: %w", err)
		}
	}
	if err := term.Sync(ctx); err != nil {
		return next, err
	}
	_, err = term.Update(ctx, func(tx store.Tx) (err error) {
		f.roster, f.settings, f.now = load(tx), settingsID(tx), time.Now()
		d := plan(f)
		for _, row := range d.rows {
			err = errors.Join(err, state.Controllers.Put(tx, row))
		}
		for _, e := range d.events {
			err = errors.Join(err, state.PutEvent(tx, e))
		}
		if next = d.step; d.lone {
			err = errors.Join(err, state.Controllers.Delete(tx, m.Self))
		}
		return err
	})
	return next, err
}

// settingsID changes whenever settings are stored.
func settingsID(r store.Reader) string {
	digest := sha256.New()
	for row := range state.ControllerSettings.All(r) {
		digest.Write(row.Sealed)
	}
	return hex.EncodeToString(digest.Sum(nil)[:8])
}

func (m *Manager) take(ctx context.Context, s step) error {
	switch s.action {
	case addLearner:
		_, err := m.Raft.AddLearner(ctx, s.address)
		return err
	case giveVote:
		return m.Raft.Promote(ctx, s.member)
	case removeMember:
		return m.Raft.Remove(ctx, s.member)
	}
	return nil
}

// dismiss revokes the certificates of removed controllers, and then tells their machines to erase
// their files. It deletes the row of a machine that is no longer a node.
func (m *Manager) dismiss(ctx context.Context, term store.Store) error {
	due := func(e entry) bool { return e.Role == cluster.ControllerRemoved && (e.Task.Kind == "" || e.deleted()) }
	view := term.Latest()
	all := load(view)
	for _, e := range all.where(due) {
		for _, id := range e.Report.Identities {
			// A controller's own report must not cut off a node, or another controller.
			if state.Nodes.Has(view, id) || all.without(e.Node).has(isMember, func(other entry) bool { return slices.Contains(other.Report.Identities, id) }) {
				continue
			}
			if err := m.Revoke(id); err != nil {
				return fmt.Errorf("revoke the certificates of controller %s: %w", e.name(), err)
			}
		}
		_, err := term.Update(ctx, func(tx store.Tx) error {
			e, _ := load(tx).find(e.Node)
			if !due(e) {
				return nil
			}
			if err := state.PutEvent(tx, unknownAdmin(tx, e)); err != nil {
				return err
			}
			if e.deleted() {
				return state.Controllers.Delete(tx, e.Node)
			}
			e.Task = newTask(cluster.TaskErase)
			return state.Controllers.Put(tx, e.Controller)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// unknownAdmin returns a warning if a removed controller has never reported its admin.pem, as those
// of release 0.4 do not. A guess could revoke the certificate of a remaining operator.
func unknownAdmin(r store.Reader, e entry) (warning cluster.Event) {
	const daemons = 2 // the controller and the scheduler
	if len(e.Report.Identities) != daemons || e.Task.Kind != "" {
		return warning
	}
	for record := range state.Certificates.All(r) {
		if record.Machine != "" { // singlevm's machines have no admin.pem
			return event(e, cluster.Warning, "CertificateNotRevoked", "has never reported its admin.pem, which therefore stays valid; "+
				"if it was ever used, `ciao list certificates` shows it as admin without a machine, and `ciao revoke certificate SERIAL` revokes it")
		}
	}
	return warning
}
