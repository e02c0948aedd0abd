package launcher

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/health"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Files in an instance's directory that record a task's pending cleanup. They need no fsync,
// because a power failure also ends the instance's run.
const (
	pausedFile   = "paused"
	deferredFile = "deferred.json"
)

// deferredLimit is the timeout of a killed task's deferred command.
const deferredLimit = time.Minute

// guard implements driver.Guard.
type guard struct {
	owner  *owner
	driver driver.Driver
}

func (g *guard) file(name string) string {
	return filepath.Join(g.owner.launcher.records.path(g.owner.id), name)
}

// Pause implements driver.Guard.
func (g *guard) Pause(ctx context.Context) error {
	pauser, able := g.driver.(driver.Pauser)
	if !able {
		return fmt.Errorf("%w: instances of kind %s cannot be paused", cluster.ErrInvalid, g.driver.Kind())
	}
	if err := os.WriteFile(g.file(pausedFile), nil, 0o600); err != nil {
		return driver.Classify(err)
	}
	g.owner.setPaused(true)
	return pauser.Pause(ctx, g.owner.id)
}

// Resume implements driver.Guard.
func (g *guard) Resume(ctx context.Context) error {
	pauser, able := g.driver.(driver.Pauser)
	if !able || !g.owner.paused() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.owner.launcher.config.scaled(deadlines[look]))
	defer cancel()
	if err := pauser.Resume(ctx, g.owner.id); err != nil {
		return err
	}
	g.owner.setPaused(false)
	_ = os.Remove(g.file(pausedFile)) // otherwise the next launcher resumes it once more
	return nil
}

// SuspendChecks implements driver.Guard.
func (g *guard) SuspendChecks() (end func()) {
	g.owner.setPaused(true)
	return func() { g.owner.setPaused(false) }
}

// Defer implements driver.Guard.
func (g *guard) Defer(command []string) error {
	data, _ := json.Marshal(command) // it holds only strings
	return driver.Classify(os.WriteFile(g.file(deferredFile), data, 0o600))
}

// release resumes the instance, however long that takes, and drops the deferred command. If the
// launcher exits first, the next one finishes the job.
func (g *guard) release() {
	if g.resumeSurely() {
		_ = os.Remove(g.file(deferredFile))
	}
}

func (g *guard) resumeSurely() bool {
	l := g.owner.launcher
	for attempt := 1; ; attempt++ {
		err := g.Resume(context.WithoutCancel(l.life))
		if err == nil {
			return true
		}
		if attempt == 1 {
			l.logger.Error("cannot resume a paused instance; retrying", "instance", g.owner.id, "error", err)
		}
		if wait.Sleep(l.life, l.config.scaled(backoff(attempt))) != nil {
			return false
		}
	}
}

// finishTask cleans up an instance after a task of a killed launcher, and holds the instance
// meanwhile. l.mu is held.
func (l *Launcher) finishTask(o *owner, d driver.Driver) {
	g := &guard{owner: o, driver: d}
	_, err := os.Stat(g.file(pausedFile))
	o.setPaused(err == nil)
	command, _ := statefile.ReadJSON[[]string](g.file(deferredFile)) // it is written before anything is done
	if !o.paused() && len(command) == 0 {
		return
	}
	ctx, cancel := context.WithCancelCause(l.life)
	own := l.claims.add([]string{o.id}, cancel)
	l.group.Go(func() {
		defer l.endClaim(own)
		defer cancel(nil)
		if !g.resumeSurely() {
			return
		}
		if executor, able := d.(driver.Executor); able && len(command) > 0 {
			ctx, done := context.WithTimeout(ctx, l.config.scaled(deferredLimit))
			defer done()
			code, err := executor.Exec(ctx, o.id, driver.Execution{Command: command, Stdout: io.Discard, Stderr: io.Discard, Kill: true})
			l.logger.Info("ran snapshot.after for an interrupted copy", "instance", o.id, "code", code, "error", err)
		}
		if l.life.Err() == nil {
			g.release()
		}
	})
}

// setPaused begins or ends a pause, and reports it. Only the holder of the instance calls it.
func (o *owner) setPaused(paused bool) {
	switch {
	case paused == o.paused():
		return
	case paused:
		o.pause.Store(new(make(chan struct{})))
	default:
		close(*o.pause.Load())
	}
	o.box.put(event{recheck: true})
}

func (o *owner) paused() bool {
	if last := o.pause.Load(); last != nil {
		select {
		case <-*last:
		default:
			return true
		}
	}
	return false
}

// awaitResume waits for the end of a pause, or of ctx. It returns the last pause, if any.
func (o *owner) awaitResume(ctx context.Context) *chan struct{} {
	last := o.pause.Load()
	if last != nil {
		select {
		case <-*last:
		case <-ctx.Done():
		}
	}
	return last
}

// outsidePauses repeats a health check if it overlapped a pause.
func (o *owner) outsidePauses(check health.Check) health.Check {
	return func(ctx context.Context) health.Result {
		for {
			last := o.awaitResume(ctx)
			if result := check(ctx); o.pause.Load() == last || ctx.Err() != nil {
				return result
			}
		}
	}
}

// awaitResume delays a command or a signal while an instance is paused. The runtime would refuse
// the command, and might resume the instance to deliver the signal.
func (l *Launcher) awaitResume(ctx context.Context, instance string) {
	l.mu.Lock()
	o := l.owners[instance]
	l.mu.Unlock()
	if o != nil {
		o.awaitResume(ctx)
	}
}
