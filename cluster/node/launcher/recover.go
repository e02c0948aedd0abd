package launcher

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/pidfd"
)

// restore loads the records, their carriers and their ports, before anything changes. Carriers
// without a record get an owner that removes them.
func (l *Launcher) restore(ctx context.Context) error {
	kept, err := l.records.load()
	if err != nil {
		l.logger.Error("some instances cannot be read and are left alone", "error", err)
		l.noteUnreadable(kept)
	}
	l.collectSecrets(kept)
	if l.config.Mover != nil {
		if err := l.config.Mover.Recover(ctx, moveHost{l}); err != nil {
			return err
		}
	}
	carried := map[cluster.Kind]map[string]driver.Status{}
	for kind, e := range l.engines {
		if carried[kind], err = e.firstList(ctx); err != nil {
			return fmt.Errorf("list the carriers of kind %s: %w", kind, err)
		}
	}
	if len(kept)+len(l.unreadable) == 0 {
		if err := l.checkNothingRan(carried[cluster.KindContainer]); err != nil {
			return err
		}
	}
	l.mu.Lock()
	for _, r := range kept {
		l.restoreOne(r, carried)
	}
	l.mu.Unlock()
	for kind, found := range carried {
		for id, status := range found {
			l.adopt(kind, []driver.Status{{ID: id, Generation: status.Generation}})
		}
	}
	l.logger.Info("instances found on the node", "records", len(kept))
	return nil
}

// checkNothingRan is for a launcher without any record. If the engine has containers that have run,
// the records are lost or not mounted, and the containers must not be removed as leftovers.
func (l *Launcher) checkNothingRan(containers map[string]driver.Status) error {
	for id, status := range containers {
		if status.Condition == driver.Running || status.Condition == driver.Ended {
			return fmt.Errorf("%w: %s is empty, but the engine has containers of this node, such as that of instance %s: "+
				"mount or restore the directory, or remove them with `docker rm -f`", cluster.ErrConflict, l.records.directory, id)
		}
	}
	return nil
}

// restoreOne gives a record its owner. l.mu is held.
func (l *Launcher) restoreOne(r record, carried map[cluster.Kind]map[string]driver.Status) {
	if l.restoreNewcomer(r) {
		return
	}
	o, departing := l.newOwner(r), l.departures[r.ID]
	o.machine = restored(r, l.config.Boot)
	o.machine.frozen, o.record.Sealed = departing != nil, departing != nil && departing.sealed
	if r.Sealed && l.diskProblem() != "" { // the move's record is on that disk
		o.machine.frozen, o.record.Sealed = true, true
	}
	if l.drivers[r.Kind] == nil {
		l.logger.Error("an instance is left alone: the node has no driver of its kind", "instance", r.ID, "kind", r.Kind)
		l.unreadable[r.ID] = true
		return
	}
	if found := carried[r.Kind]; found != nil {
		status, there := found[r.ID]
		if !there {
			status = driver.Status{ID: r.ID, Condition: driver.Absent}
		}
		if status.Condition == driver.Running || len(l.mountsOf(r.ID)) == 0 { // otherwise a look must flush them first
			o.machine.observe(status)
		}
	}
	if port, wanted := r.port(); wanted && !o.unplugged() {
		l.fabric.adopt(port)
	}
	if l.finishTask(o, l.drivers[r.Kind]); o.record.Sealed && r.Settled == cluster.Active {
		o.setPaused(true)
	}
	l.report(o, o.report())
	l.run(o)
}

// restored is the machine of a recorded instance. Its carrier is not known yet.
func restored(r record, boot string) machine {
	m := machine{want: r.Want, generation: r.Generation, settled: r.Settled, boot: boot, ran: r.Boot, failure: r.Failure, retry: r.Retry}
	m.cause = cmp.Or(r.Cause, cluster.ReleasedCause(r.Failure)) // for records of 0.3 and earlier
	m.restarts, m.imageVolumes, m.launched = r.keptRestarts(), r.ImageVolumes, r.Launched
	if m.incoming = r.Incoming; r.Halted {
		m.halt = halting
	}
	switch r.Settled {
	case cluster.Stopped:
		m.killed = r.Reason
	case cluster.Exited:
		m.carrier = driver.Status{Condition: driver.Ended, Generation: r.Generation, ExitCode: r.ExitCode, Reason: r.Reason}
	}
	return m
}

// noteUnreadable protects instances with an unreadable record: otherwise their carriers would be
// removed as unknown.
func (l *Launcher) noteUnreadable(readable []record) {
	known := map[string]bool{}
	for _, r := range readable {
		known[r.ID] = true
	}
	paths, _ := filepath.Glob(l.records.path("*")) // the pattern is well formed
	for _, path := range paths {
		if id := filepath.Base(path); !known[id] {
			l.unreadable[id] = true
		}
	}
}

// BootOf identifies the machine's present boot: by the kernel's boot id and the start of process 1,
// which changes when a machine that is itself a container restarts. Empty is unknown.
func BootOf(directory string) string {
	if machineBoot() == "" {
		return ""
	}
	simulated, _ := os.ReadFile(filepath.Join(directory, simulatedBootFile)) // real nodes have none
	return machineBoot() + string(simulated)
}

var machineBoot = sync.OnceValue(func() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	first := pidfd.Begun(1)
	if err != nil || first == "" {
		return ""
	}
	return string(bytes.TrimSpace(boot)) + "/" + first
})

const simulatedBootFile = "simulated-boot"

// SimulateReboot makes the next launcher in a directory act as after a reboot. It is for nodes that
// share one machine.
func SimulateReboot(directory string) error {
	return os.WriteFile(filepath.Join(directory, simulatedBootFile), []byte("/"+rand.Text()), 0o600)
}

// unknownBoot stands for an earlier boot that the record does not name.
const unknownBoot = "unknown"

// bootedAt is when the kernel started, by the present clock.
func bootedAt() time.Time {
	var up unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &up); err != nil {
		return time.Time{}
	}
	return time.Now().Add(-time.Duration(up.Nano()))
}

// wentDown says whether a run ended because the machine went down. The exit code does not tell: in
// an orderly shutdown most programs exit as usual. But the launcher records every exit that it
// sees, and it stops before the instances do. So an instance that was active in an earlier boot and
// has no recorded exit was ended by the shutdown.
func (m *machine) wentDown(status driver.Status) bool {
	return status.Condition == driver.Ended && status.Generation == m.generation &&
		m.settled != cluster.Exited && m.ran != "" && m.ran != m.boot
}
