package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	mountCheckEvery = 2 * time.Second
	// A test write that takes this long has Ceph probed. It may only be queued behind other writes.
	suspiciousStall = 3 * time.Second
	// After this time, instances report it even if Ceph seems to be well.
	reportedStall = time.Minute
)

// mountWatch is the state of watchMounts.
type mountWatch struct {
	*Launcher
	diagnosis atomic.Pointer[diagnosis] // nil unless instances are waiting for Ceph
	probing   atomic.Bool
	troubled  map[*owner]bool // those with a volume problem
}

// diagnosis is the result of probing Ceph.
type diagnosis struct{ unreached, full bool }

// watchMounts tells instances and the controller about file systems that hang, are full or have
// failed.
func (l *Launcher) watchMounts(ctx context.Context) {
	w := &mountWatch{Launcher: l}
	for l.mounter() != nil && wait.Sleep(ctx, mountCheckEvery) == nil {
		mounts := l.mounts()
		l.mounter().CheckMounts()
		found := w.diagnose(ctx, mounts)
		w.tellOwners(mounts, found)
		l.mu.Lock()
		changed := l.observed.cutOff != found.unreached
		l.observed.cutOff = found.unreached
		l.mu.Unlock()
		if changed {
			l.reportStatusChange(true)
		}
	}
}

// diagnose probes Ceph in the background while instances wait for it, and returns the last result.
func (w *mountWatch) diagnose(ctx context.Context, mounts []storage.Mount) diagnosis {
	stalled := slices.ContainsFunc(mounts, func(m storage.Mount) bool { return m.Stalled > suspiciousStall })
	if !stalled && !w.startsWait() {
		w.diagnosis.Store(nil)
	} else if prober, able := w.config.Ceph.(storage.Prober); able && w.probing.CompareAndSwap(false, true) {
		w.group.Go(func() {
			defer w.probing.Store(false)
			reached := w.noteReach(ctx, prober)
			w.diagnosis.Store(&diagnosis{unreached: !reached, full: reached && errors.Is(w.mounter().Writable(ctx), cluster.ErrNoCapacity)})
			_ = wait.Sleep(ctx, probeAgain)
		})
	}
	return *cmp.Or(w.diagnosis.Load(), &diagnosis{})
}

// startsWait reports whether the node has lost Ceph while an instance is starting with a file
// system in it.
func (w *mountWatch) startsWait() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reach.unreached == "" {
		return false
	}
	for _, o := range w.owners {
		if o.reported.State == cluster.Starting && slices.ContainsFunc(o.volumes, isMounted) {
			return true
		}
	}
	return false
}

func (w *mountWatch) tellOwners(mounts []storage.Mount, found diagnosis) {
	sorting.Sort(mounts, func(a, b storage.Mount) int { return cmp.Compare(a.ID, b.ID) }) // for a stable reason
	w.mu.Lock()
	defer w.mu.Unlock()
	troubled := map[*owner]bool{}
	for _, m := range mounts {
		for _, user := range m.Users {
			o := w.owners[user]
			if o == nil {
				continue
			}
			switch state := o.reported.State; {
			case state == cluster.Stopped || state == cluster.Exited || state == cluster.Failed:
				o.box.put(event{changed: true}) // it was stopped before it started; a look releases the volume
			case m.Broken:
				o.box.put(event{calls: []func(){o.restartIfBroken}})
			}
			if problem := describeMount(m, o.volumes, found); problem != "" && !troubled[o] {
				troubled[o] = true
				o.setVolumeProblem(problem)
			}
		}
	}
	for o := range w.troubled {
		if !troubled[o] && w.owners[o.id] == o {
			o.setVolumeProblem("")
		}
	}
	w.troubled = troubled
}

// describeMount says what is wrong with one of an instance's volumes; empty if nothing is.
func describeMount(m storage.Mount, volumes []payload.Volume, found diagnosis) string {
	name, writes := m.ID, false
	for _, v := range volumes {
		if v.ID == m.ID {
			name, writes = v.Name, writes || !v.ReadOnly
		}
	}
	switch stalled := m.Stalled > suspiciousStall; {
	case stalled && found.unreached:
		return fmt.Sprintf("its volume %s hangs, because the node cannot reach Ceph", name)
	case stalled && found.full:
		return fmt.Sprintf("writes to its volume %s hang, because Ceph is full", name)
	case m.Stalled > reportedStall:
		return fmt.Sprintf("its volume %s hangs, because Ceph has not completed a write for over a minute", name)
	case m.Full && writes:
		return fmt.Sprintf("its volume %s is full; delete files, or grow it with `ciao update volume %[1]s --size SIZE`", name)
	}
	return ""
}

func (o *owner) setVolumeProblem(problem string) {
	o.box.put(event{recheck: true, calls: []func(){func() { o.volumeProblem = problem }}})
}

// restartIfBroken restarts an instance whose volume has had I/O errors, which mounts that again. If
// another node has fenced this one, the mount is refused, and the instance stays down.
func (o *owner) restartIfBroken() {
	m := &o.machine
	if m.state() != cluster.Active || m.frozen || m.halt != notHalted ||
		!slices.ContainsFunc(o.launcher.mountsOf(o.id), func(m storage.Mount) bool { return m.Broken }) {
		return
	}
	o.launcher.logger.Warn("restarting an instance, because a volume in Ceph has had I/O errors", "instance", o.id)
	m.halt = halting
	m.restarts.count++
	o.act(o.launcher.life, m.next())
}
