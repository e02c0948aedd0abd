package move

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/grant"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/reconciler/command"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

const (
	// retryAfter, times the number of attempts so far, is the pause before the next one.
	retryAfter = time.Second
	// longestDrain is the reconciler's own bound, with some time for its transaction.
	longestDrain = 7 * time.Second
)

var errCancelled = errors.New("it is being cancelled")

// attempt waits until the move can begin, and runs it up to the commit. After a failure, the move
// is undoing or has ended.
func (w worker) attempt(ctx context.Context, m cluster.Move) error {
	if w.Tasks == nil {
		return w.fail(ctx, m, errNoTasks)
	}
	loop.Sleep(ctx, w.scaled(retryAfter)*time.Duration(m.Attempts-len(m.Refused)))
	if err := w.awaitTurn(ctx, m); err != nil {
		return err
	}
	s := session{worker: w}
	var err error
	if s.move, err = w.change(ctx, m, s.open); err != nil || s.move.Attempt == "" || s.move.Phase.Ended() {
		return err
	}
	if err = s.run(ctx); err == nil || ctx.Err() != nil {
		return nil
	}
	return w.undo(ctx, s.move, err, s.move.Chosen && refuses(s.move.Phase, err))
}

// awaitTurn waits while the move has an obstacle, and fails the move if that lasts too long.
func (w worker) awaitTurn(ctx context.Context, m cluster.Move) error {
	since := map[string]time.Time{} // by reason
	for ctx.Err() == nil {
		o := w.obstacleOf(w.Store.Latest(), m)
		if o.reason == "" {
			return nil
		}
		since[o.reason] = cmp.Or(since[o.reason], time.Now())
		deadline := since[o.reason].Add(w.scaled(o.patience))
		if !time.Now().Before(deadline) {
			err := fmt.Errorf("gave up %s after %s; try again when that is over", o.reason, o.patience)
			if o.patience == waitForNode {
				err = interrupted(err)
			}
			return cmp.Or(w.fail(ctx, m, err), errOvertaken)
		}
		if err := w.explain(ctx, m, o.reason); err != nil {
			return err
		}
		waiting, cancel := context.WithDeadline(ctx, deadline)
		w.await(waiting, lookEvery, func(r store.Reader) bool { return w.obstacleOf(r, m) != o })
		cancel()
	}
	return ctx.Err()
}

// obstacleOf returns what a pending move waits for. A refusal is no obstacle: open records it.
func (w worker) obstacleOf(r store.Reader, m cluster.Move) obstacle {
	c, err := setOf(r, m)
	if _, overtaken := current(r, m); err != nil || overtaken != nil || stranded(r, m) {
		return obstacle{}
	}
	for _, node := range []string{m.From, m.To} {
		if connected(r, node) || !state.Nodes.Has(r, node) {
			continue
		}
		// Without --to, wait for the target only if an attempt has used it and no other node fits.
		if node == m.From || !m.Chosen || m.Attempts > len(m.Refused) && !w.hasAlternative(r, m) {
			return waitingFor(waitForNode, "node %s to reconnect", nodeName(r, node))
		}
	}
	return c.obstacle(r)
}

// session is one attempt, up to its commit.
type session struct {
	worker
	move cluster.Move // as last stored
	set  moveSet      // as the nodes know it
	sent task.MoveSet
}

// open gives a move its attempt, or ends it if it has become impossible. It does neither if an
// obstacle has just appeared.
func (s *session) open(tx store.Tx, m *cluster.Move) (err error) {
	if s.obstacleOf(tx, *m).reason != "" {
		return nil
	}
	s.set, err = setOf(tx, *m)
	switch {
	case err != nil:
	case s.set.from != m.From:
		err = fmt.Errorf("%s has left node %s meanwhile", m.Name, nodeName(tx, m.From))
	case m.Converts():
		if err = s.set.checkConverter(tx, m.Storage); err == nil {
			err = s.set.takeOver(tx)
		}
	default:
		if err = checkSource(tx, m.From); err == nil {
			t := newTargets(tx, s.Overcommit, s.set, m.ID)
			t.statistics = s.Statistics
			m.To, err = t.resolve(*m)
		}
	}
	if err != nil {
		blame(m, err)
		return end(tx, m)
	}
	s.set.list(m)
	s.sent = s.set.describe(tx, m.To, s.Address)
	m.Attempt, m.Attempts, m.Reason, m.Cause, m.Live = uuid.NewString(), m.Attempts+1, "", "", false
	return state.SerializeTenant(tx, m.Tenant) // another move may claim the same resources
}

// describe returns the description of the resources that is sent to the nodes.
func (c moveSet) describe(r store.Reader, target, controller string) (sent task.MoveSet) {
	for _, i := range c.instances {
		i.Generation, i.Node = i.Generation+1, target
		sent.Instances = append(sent.Instances, task.MovingInstance{Start: command.Start(r, i, controller), Running: running(i), Grace: time.Duration(i.StopGrace())})
	}
	for _, v := range c.volumes {
		if v.Made {
			part := cluster.Part{Role: cluster.PartVolume, Volume: v.ID, Name: v.Name, Target: v.Place.Target, Content: v.Content, Storage: v.Storage, SizeMiB: v.SizeMiB}
			sent.Volumes = append(sent.Volumes, part)
		}
	}
	for _, s := range c.snapshots {
		local := slices.DeleteFunc(slices.Clone(s.Parts), func(p cluster.Part) bool { return p.Storage == cluster.StorageCeph })
		sent.Snapshots = append(sent.Snapshots, task.MovingSnapshot{ID: s.ID, Parts: local})
	}
	return sent
}

// run takes the steps of the attempt while it watches for a reason to stop.
func (s *session) run(ctx context.Context) error {
	steps, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop(nil)
	attempt := s.move.Attempt
	watcher.Go(func() {
		s.await(steps, lookEvery, func(r store.Reader) bool {
			_, err := s.verify(r, attempt)
			if err != nil {
				stop(err)
			}
			return err != nil
		})
	})
	if err := grant.ProbeFor(steps, s.Tasks, s.Store.Latest(), s.set.instances, func(id string) bool { return id == s.move.To }); err != nil {
		return cmp.Or(context.Cause(steps), cluster.WithCause(err, cluster.CauseNoNode))
	}
	result, err := s.transfer(ctx, steps)
	if err != nil {
		return cmp.Or(context.Cause(steps), err)
	}
	return s.advance(ctx, func(tx store.Tx, m *cluster.Move, c moveSet) error { return commit(tx, m, c, result) })
}

// verify returns the current rows of the resources, or why the attempt must not be committed.
func (s *session) verify(r store.Reader, attempt string) (moveSet, error) {
	m, err := state.Moves.Get(r, s.id)
	switch {
	case err != nil || m.Attempt != attempt || !m.Receives(m.To):
		return moveSet{}, errOvertaken
	case m.Cancelling:
		return moveSet{}, errCancelled
	case !connected(r, m.From):
		return moveSet{}, notConnected(r, m.From)
	case !connected(r, m.To):
		return moveSet{}, notConnected(r, m.To)
	}
	c, err := setOf(r, m)
	if err != nil {
		return c, err
	}
	if err := c.changedFrom(s.set); err != nil {
		return c, err
	}
	if m.Converts() {
		return c, c.checkConverter(r, m.Storage)
	}
	if err = newTargets(r, s.Overcommit, c, m.ID).check(m.To, false); m.Chosen {
		err = cluster.WithCause(err, cluster.CauseChanged) // the next attempt chooses again
	}
	return c, err
}

// advance changes the move in a transaction that verifies the attempt.
func (s *session) advance(ctx context.Context, change func(store.Tx, *cluster.Move, moveSet) error) error {
	var refusal, err error
	s.move, err = s.change(ctx, s.move, func(tx store.Tx, m *cluster.Move) error {
		var c moveSet
		if c, refusal = s.verify(tx, m.Attempt); refusal != nil {
			return refusal
		}
		m.Reason, m.Progress, m.Left = "", cluster.CopyProgress{}, 0
		return change(tx, m, c)
	})
	if err != nil && refusal == nil && !errors.Is(err, store.ErrTooLarge) {
		return interrupted(err)
	}
	return err
}

// begin opens the attempt's session on its nodes.
func (s *session) begin(ctx context.Context) (task.Result, error) {
	from, to := s.move.From, s.move.To
	ticket := task.Ticket{From: from, To: to, Secret: rand.Text()}
	begin := task.Move{Step: task.MoveBegin, Ticket: ticket, MoveSet: s.sent, Options: s.move.Options}
	if s.move.Converts() {
		begin.Storage, begin.Tokens = s.move.Storage, map[string]uint64{s.move.Subject: s.set.volumes[0].Token}
		return s.call(ctx, s.move, from, begin, nil)
	}
	result, err := s.call(ctx, s.move, to, task.Move{Step: task.MoveExpect, Ticket: ticket, MoveSet: s.sent}, nil)
	if err != nil {
		return result, err
	}
	source, _ := state.Nodes.Get(s.Store.Latest(), from)
	target, _ := state.Nodes.Get(s.Store.Latest(), to)
	begin.Address = netip.AddrPortFrom(addressOf(target, source), result.Port)
	return s.call(ctx, s.move, from, begin, nil)
}

// transfer returns when the target has a whole copy, and the source is sealed. Only calls and waits
// use steps, because the outcome of a cancelled transaction is unknown.
func (s *session) transfer(ctx, steps context.Context) (result task.Result, err error) {
	if result, err = s.begin(steps); err != nil {
		return result, err
	}
	err = s.advance(ctx, func(_ store.Tx, m *cluster.Move, _ moveSet) error {
		m.Phase, m.Live = cluster.MoveCopying, result.Live
		return nil
	})
	if err != nil {
		return result, err
	}
	if result, err = s.callWithProgress(steps, task.MoveCopy); err != nil {
		return result, err
	}
	if err := s.awaitReaders(steps); err != nil {
		return result, err
	}
	if err := s.advance(ctx, beginDeparture); err != nil {
		return result, err
	}
	s.awaitDrain(steps)
	return s.callWithProgress(steps, task.MoveFinish)
}

// awaitReaders waits for snapshots, backups and restores that have begun during the copy. The nodes
// keep an idle session only briefly, so the next attempt waits for longer ones.
func (s *session) awaitReaders(ctx context.Context) error {
	reader := s.set.reader
	if slices.ContainsFunc(s.set.instances, func(i cluster.Instance) bool { return i.Kind == cluster.KindVM }) {
		// The source locks a VM's data from the start of the copy. Snapshots and backups therefore
		// wait for the move, and are repeated on the target.
		reader = s.set.restorer
	}
	o := reader(s.Store.Latest())
	if o.reason == "" {
		return nil
	}
	if err := s.explain(ctx, s.move, o.reason); err != nil {
		return interrupted(err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.scaled(task.MoveIdle/2))
	defer cancel()
	if !s.await(ctx, lookEvery, func(r store.Reader) bool { return reader(r).reason == "" }) {
		return interrupted(errors.New("gave up " + o.reason))
	}
	return nil
}

// awaitDrain waits until the departing instances of services get no new connections.
func (s *session) awaitDrain(ctx context.Context) {
	drained := func(r store.Reader) bool {
		return !slices.ContainsFunc(s.move.Instances, func(id string) bool {
			i, _ := state.PeekInstance(r, id)
			return i.Departing && !i.Drained && i.Service != "" && i.State == cluster.Active
		})
	}
	if !drained(s.Store.Latest()) {
		ctx, cancel := context.WithTimeout(ctx, s.scaled(longestDrain))
		defer cancel()
		s.await(ctx, time.Millisecond, drained)
	}
}
