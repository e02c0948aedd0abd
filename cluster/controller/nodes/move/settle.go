package move

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/wait"
)

// This file has the steps that follow the store's decision about an attempt. They are repeated
// until they succeed. If a node stays away, package collect finishes its part when it returns.

const (
	firstPause   = 50 * time.Millisecond // before a step is repeated
	longestPause = 10 * time.Second
	// installTries is how often a target may refuse MoveInstall before the move is rolled back.
	installTries = 5
	// patienceWithSource bounds the steps that resume or erase the source's copy.
	patienceWithSource = 30 * time.Minute
	// patienceWithTarget bounds the steps that only clean the target up.
	patienceWithTarget = 30 * time.Second
)

// undo records that an attempt will never be committed. refused says that the target has rejected
// the move, so another may be tried.
func (w worker) undo(ctx context.Context, m cluster.Move, failure error, refused bool) error {
	_, err := w.change(ctx, m, func(tx store.Tx, m *cluster.Move) error {
		m.Phase = cluster.MoveUndoing
		if blame(m, failure); refused {
			m.Refused = append(slices.Clone(m.Refused), m.To)
		}
		return stopDeparture(tx, *m)
	})
	return err
}

// Reasons to leave a source to the collector.
var (
	errLeft      = errors.New("the source is left to the collector")
	errAway      = fmt.Errorf("%w: it has stayed disconnected", errLeft)
	errRefusing  = fmt.Errorf("%w: it keeps failing", errLeft)
	errDisplaced = fmt.Errorf("%w: an instance has failed over, so the source must not resume it", errLeft)
)

// insist retries a step until it succeeds. It calls failed after each failure, and stops with its
// error. It also stops with errOvertaken, errDisplaced, or the error of ctx.
func (w worker) insist(ctx context.Context, m cluster.Move, node string, step task.Move, failed func(error) error) error {
	for retries := 0; ; retries++ {
		was := connected(w.Store.Latest(), node)
		if step.Step == task.MoveRelease && displaced(w.Store.Latest(), m) {
			return errDisplaced
		}
		_, err := w.call(ctx, m, node, step, nil)
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		if err := failed(err); err != nil {
			return err
		}
		waiting, cancel := context.WithTimeout(ctx, w.scaled(wait.Backoff(firstPause, longestPause, retries)))
		w.await(waiting, 0, func(r store.Reader) bool {
			_, err = current(r, m)
			return err != nil || connected(r, node) != was
		})
		cancel()
		if errors.Is(err, errOvertaken) {
			return err
		}
	}
}

// displaced reports whether a failover has taken an instance of the move off its source.
func displaced(r store.Reader, m cluster.Move) bool {
	return slices.ContainsFunc(m.Instances, func(id string) bool {
		i, _ := state.PeekInstance(r, id)
		return (i.Spec.Restart == cluster.RestartAnyNode || state.HasCephFiles(r, id)) && i.Node != m.From
	})
}

// stranded reports whether an instance that would fail over is missing with the move's source.
// It cannot fail over until the move has ended, so the move must not wait for that node.
func stranded(r store.Reader, m cluster.Move) bool {
	return !connected(r, m.From) && slices.ContainsFunc(m.Instances, func(id string) bool {
		i, _ := state.PeekInstance(r, id)
		return i.Node == m.From && i.State == cluster.Missing && state.FailoverOf(r, i).Possible()
	})
}

// tellSource repeats a step on the source. If that takes too long, the error is errLeft.
func (w worker) tellSource(ctx context.Context, m cluster.Move, step task.MoveStep) error {
	begun, seen := time.Now(), time.Now()
	return w.insist(ctx, m, m.From, task.Move{Step: step}, func(err error) error {
		switch view := w.Store.Latest(); {
		case time.Since(begun) >= w.scaled(patienceWithSource):
			return errRefusing
		case connected(view, m.From):
			seen = time.Now()
		case time.Since(seen) >= w.scaled(waitForNode), !state.Nodes.Has(view, m.From), stranded(view, m):
			return errAway
		}
		if m.Phase == cluster.MoveUndoing { // its reason is the attempt's failure
			w.Logger.Warn("cannot release the source of a move; retrying", slog.String("move", m.ID), slog.Any("error", err))
			return nil
		}
		return w.explain(ctx, m, "the source has yet to erase its copy: "+err.Error())
	})
}

// tellTarget makes a few attempts at a step that only frees space on the target.
func (w worker) tellTarget(ctx context.Context, m cluster.Move, step task.MoveStep) {
	if m.Converts() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patienceWithTarget)
	defer cancel()
	for pause := firstPause; pause < longestPause && connected(w.Store.Latest(), m.To); pause *= 4 {
		if _, err := w.call(ctx, m, m.To, task.Move{Step: step}, nil); err == nil || ctx.Err() != nil {
			return
		}
		loop.Sleep(ctx, w.scaled(pause))
	}
}

// conclude changes a move after tellSource has returned told. If the source was away, it must still
// be: the collector looks at a node when it connects, and skips the attempts of unfinished moves.
func (w worker) conclude(ctx context.Context, m cluster.Move, told error, change func(store.Tx, *cluster.Move) error) error {
	_, err := w.change(ctx, m, func(tx store.Tx, m *cluster.Move) error {
		if errors.Is(told, errAway) && connected(tx, m.From) {
			return errOvertaken
		}
		return change(tx, m)
	})
	return err
}

// release resumes the source and cleans the target. The move then gets a new attempt, or ends.
func (w worker) release(ctx context.Context, m cluster.Move) error {
	told := w.tellSource(ctx, m, task.MoveRelease)
	if told != nil && !errors.Is(told, errLeft) {
		return told
	}
	w.tellTarget(ctx, m, task.MoveDiscard)
	return w.conclude(ctx, m, told, func(tx store.Tx, m *cluster.Move) error {
		if told != nil || !retries(*m) || slices.Contains(m.Refused, m.To) && !w.hasAlternative(tx, *m) {
			return end(tx, m)
		}
		failure, _, _ := strings.Cut(m.Reason, "; ") // its remedy is not needed yet
		m.Phase, m.Attempt, m.Reason, m.Cause = cluster.MovePending, "", state.Clip("retrying after: "+failure), ""
		return nil
	})
}

// hasAlternative reports whether a node is left that has not refused a move. If none is, the last
// refusal explains the failure best.
func (w worker) hasAlternative(r store.Reader, m cluster.Move) bool {
	c, err := gather(r, m.Subject, m.ID)
	if err == nil {
		_, err = newTargets(r, w.Overcommit, c, m.ID).choose(m.Refused)
	}
	return err == nil
}

// install tells the target to install its copy, and then lets the reconciler start the instances.
// It waits for a missing target until an operator declares it lost, because the copy may already be
// installed.
func (w worker) install(ctx context.Context, m cluster.Move) error {
	step := task.Move{Step: task.MoveInstall, Tokens: map[string]uint64{}}
	for _, id := range m.Volumes {
		if v, err := state.Volumes.Get(w.Store.Latest(), id); err == nil && v.Made {
			step.Tokens[id] = v.Token
		}
	}
	refusals := 0
	err := w.insist(ctx, m, m.To, step, func(err error) error {
		reason := "the target has yet to install its copy: " + err.Error()
		if view := w.Store.Latest(); !connected(view, m.To) && m.Converts() {
			reason += "; if it will not return, `ciao evacuate --lost --restore " + nodeName(view, m.To) + "` undoes the move"
			if m.Storage == cluster.StorageCeph {
				reason += ", and docs/operate/maintenance.md says how to recover its copy in Ceph, which is newer than any backup"
			}
		} else if !connected(view, m.To) {
			reason += "; if it will not return, `ciao evacuate --lost --restore " + nodeName(view, m.To) + "` gives the data back to the source"
		}
		if !task.IsInterrupted(err) {
			refusals++
		}
		if refusals >= installTries {
			if err := w.giveUpInstalling(ctx, m, err); err != nil {
				return err
			}
		}
		return w.explain(ctx, m, reason)
	})
	if err != nil && !errors.Is(err, errInstalled) {
		return err
	}
	_, err = w.change(ctx, m, func(tx store.Tx, m *cluster.Move) error {
		m.Installed, m.Reason = true, ""
		return settleArrival(tx, *m, false)
	})
	return err
}

// errInstalled says that the target has installed its copy, although it refuses MoveInstall.
var errInstalled = errors.New("the copy is installed")

// giveUpInstalling rolls a move back if the source still has its copy, and the target confirms that
// it has erased its own. It returns nil if nothing is decided.
func (w worker) giveUpInstalling(ctx context.Context, m cluster.Move, failure error) error {
	listed, err := w.call(ctx, m, m.From, task.Move{Step: task.MoveList}, nil)
	switch sealed := slices.ContainsFunc(listed.Attempts, func(a task.Attempt) bool { return a.ID == m.Attempt }); {
	case err == nil && !sealed && state.Restored(w.Store.Latest()): // the move was completed after the backup
		return errInstalled
	case err != nil || !sealed, m.Converts(): // a conversion only goes forward
		return nil
	}
	switch discarded, err := w.call(ctx, m, m.To, task.Move{Step: task.MoveDiscard}, nil); {
	case err != nil:
		return nil
	case discarded.Installed:
		return errInstalled
	}
	if _, err := w.change(ctx, m, func(tx store.Tx, m *cluster.Move) error { return rollBack(tx, m, failure) }); err != nil {
		return err
	}
	return errOvertaken
}

// drop erases the source's copy, and ends the move. If the source is away, the target keeps its
// record, from which the collector learns that the source's copy is obsolete.
func (w worker) drop(ctx context.Context, m cluster.Move) error {
	told := w.tellSource(ctx, m, task.MoveDrop)
	switch {
	case told == nil:
		w.tellTarget(ctx, m, task.MoveForget)
	case !errors.Is(told, errLeft):
		return told
	}
	return w.conclude(ctx, m, told, end)
}
