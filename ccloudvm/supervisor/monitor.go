package supervisor

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// monitor reads QEMU's events and returns how the guest ended, if QEMU reports it.
func (s *supervisor) monitor(ctx context.Context, m *qemu.Monitor) string {
	runs := voucher{path: s.layout.File(s.record.Name, state.RunsLockFile)}
	defer runs.withdraw()
	again := time.NewTimer(0)
	defer again.Stop()
	how := ""
	for {
		select {
		case <-again.C:
			// QEMU has no event for this but STOP.
			if runs.renew(ctx, m) == qemu.InternalError && how == "" {
				how = state.InternalError
				s.note(func(r *state.Run) { r.Broken = state.InternalError })
				s.end(ctx, m)
			}
			s.checkVirtiofsd(ctx, m)
			qemu.LimitStderr(s.layout.Dir(s.record.Name))
			again.Reset(vouchEvery)
		case <-ctx.Done():
			return how
		case e, open := <-m.Events():
			if !open {
				return how
			}
			runs.withdraw()
			if _, rebooted := e.(qemu.Reset); rebooted {
				_ = m.RemoveChannels(ctx, true) // ends the sessions of `console`, whose shells are gone
			}
			again.Reset(time.Second)
			// The first reason counts: after a panic the supervisor ends QEMU, which reports that,
			// too.
			if ended := s.event(e); ended != "" && how == "" {
				how = ended
				s.end(ctx, m)
			}
		}
	}
}

// quitGrace leaves a command that shut the guest down time to end QEMU itself.
const quitGrace = time.Second

// end quits QEMU after its guest has ended. QEMU stayed (NoShutdown) only to report why.
func (s *supervisor) end(ctx context.Context, m *qemu.Monitor) {
	if wait.Sleep(ctx, quitGrace) == nil {
		if err := m.Quit(ctx); err != nil {
			s.log.Info("quit", "err", err)
		}
	}
}

// event handles one event of QEMU. It returns how the guest ended if the event says so.
func (s *supervisor) event(e qemu.Event) string {
	switch e := e.(type) {
	case qemu.Shutdown:
		if e.Guest && s.signalled.Load() {
			return shutDownForHost // create must not take this for the end of a set-up
		}
		if e.Guest {
			return state.ShutDown
		}
		if e.Reason == "host-qmp-quit" {
			return "its power was cut"
		}
		return "QEMU was told to quit (" + e.Reason + ")"
	case qemu.GuestPanicked:
		s.note(func(r *state.Run) { r.Broken = state.Panicked })
		return state.Panicked
	case qemu.Reset:
		notify(s.reset)
	case qemu.BlockIOError:
		s.note(func(r *state.Run) { r.Warning = diskTrouble(e) })
	case qemu.Other:
		if e.Name == "RESUME" {
			s.note(func(r *state.Run) { r.Warning = "" })
			notify(s.resumed)
		} else if e.Name == "VSERPORT_CHANGE" {
			notify(s.portChanged)
		}
	}
	return ""
}

// notify wakes the receiver of a buffered channel, unless a wake-up is already pending.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func diskTrouble(e qemu.BlockIOError) string {
	if e.NoSpace {
		return state.HostDiskFull
	}
	return fmt.Sprintf("I/O error on the guest's disk %s (%s): %s", e.Device, e.Operation, e.Text)
}

// checkVirtiofsd warns of a daemon that has exited. It cannot be replaced: the guest waits for its
// answers forever, even to unmount or to shut down.
func (s *supervisor) checkVirtiofsd(ctx context.Context, monitor *qemu.Monitor) {
	if !s.record.UsesVirtiofs() {
		return
	}
	if lost, _ := monitor.LostVirtiofsd(ctx); lost { // an error is retried at the next check
		s.note(func(r *state.Run) { r.Warning = state.VirtiofsdExited })
	}
}
