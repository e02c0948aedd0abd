package instance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Supervise starts an instance's QEMU, or adopts a running one, and watches it until it exits. The
// hidden command `ccloudvm supervise NAME ID` calls it. When ctx ends, QEMU keeps running.
// SIGTERM, SIGHUP and SIGINT shut the guest down.
func Supervise(ctx context.Context, layout Layout, prober qemu.Prober, name, id string, log *slog.Logger) error {
	held, err := acquire(layout.file(name, supervisorLockFile), fmt.Sprintf("supervisor (process %d)", os.Getpid()))
	if err != nil {
		return fmt.Errorf("supervise %s: %w", name, err)
	}
	defer held.release()
	var record Record
	if err := readJSON(layout.file(name, recordFile), &record); err != nil {
		return err
	}
	prober.Arch = record.arch().Name
	s := &supervisor{layout: layout, record: &record, prober: prober, log: log, run: Run{ID: id}}
	s.resumed, s.reset = make(chan struct{}, 1), make(chan struct{}, 1)
	s.signals = make(chan os.Signal, 1)
	signal.Notify(s.signals, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	defer signal.Stop(s.signals)
	s.live.set(&record)
	if old, err := layout.run(name); err == nil && id == "" {
		s.run = old // adopting a QEMU whose supervisor died
	}
	s.run.FileEvents = map[string]string{}
	var process qemu.Process
	if err = s.takeSecrets(); err == nil {
		process, err = s.start(ctx)
	}
	if err != nil {
		s.note(func(r *Run) { r.Failure = err.Error() })
		return err
	}
	return s.watch(ctx, process)
}

// supervisor is one run of one instance.
type supervisor struct {
	layout  Layout
	record  *Record    // what QEMU was started with
	live    liveRecord // with later edits
	prober  qemu.Prober
	log     *slog.Logger
	sockets string
	ports   *forward.Forwarder // nil if it could not be started
	resumed chan struct{}      // signalled when the guest continues after a pause
	reset   chan struct{}      // signalled when the guest reboots

	secrets   []egress.Secret // with their values
	authority *egress.Authority

	signals   chan os.Signal
	signalled atomic.Bool                  // a signal has started the guest's shutdown
	client    atomic.Pointer[guest.Client] // the latest connection of the services

	mu  sync.Mutex
	run Run
}

// note updates the state of the run and saves it.
func (s *supervisor) note(change func(*Run)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.run)
	if err := writeJSON(s.layout.file(s.record.Name, runFile), s.run); err != nil {
		s.log.Error("cannot save the state of the run", "err", err)
	}
}

// start boots the machine. If KVM aborts although it passed its trial, start retries once with
// emulation.
func (s *supervisor) start(ctx context.Context) (qemu.Process, error) {
	dir := s.layout.Dir(s.record.Name)
	var err error
	if s.sockets, err = qemu.SocketDir(dir); err != nil {
		return qemu.Process{}, err
	}
	if p, err := qemu.Attach(dir); err == nil {
		s.log.Info("QEMU is already running", "pid", p.PID)
		return p, nil
	}
	saved, suspended := s.layout.suspension(s.record.Name)
	if suspended {
		return s.resume(ctx, saved)
	}
	accelerator, err := s.prober.Choose(ctx, s.record.Accelerator)
	if err != nil {
		return qemu.Process{}, err
	}
	if s.record.Complete { // otherwise the events record the progress of the set-up
		os.Remove(s.layout.file(s.record.Name, eventsFile))
	}
	accelerator = LimitNesting(accelerator, s.record.Spec)
	p, err := s.boot(ctx, accelerator, nil)
	var failed *qemu.StartError
	if errors.As(err, &failed) && failed.Aborted() && accelerator.Kind == qemu.KVM && s.record.Accelerator != "kvm" {
		if accelerator, err = s.prober.Choose(ctx, "tcg"); err != nil {
			return p, err
		}
		accelerator.Reason = "Emulation (TCG) is used: QEMU aborted with KVM (" + failed.Status + ")."
		accelerator = LimitNesting(accelerator, s.record.Spec)
		p, err = s.boot(ctx, accelerator, nil)
	}
	if err != nil {
		return p, err
	}
	s.noteStart(accelerator, nil)
	return p, nil
}

// noteStart records the running machine's configuration. saved is nil unless the guest resumes from
// saved memory.
func (s *supervisor) noteStart(accelerator qemu.Accelerator, saved *suspension) {
	s.note(func(r *Run) {
		r.Started, r.Accelerator, r.VM, r.Shares = time.Now(), accelerator, &s.record.Spec.VM, s.record.Shares
		r.Woken, r.VGA, r.FreePages, r.PlugsVirtiofs = false, true, true, s.record.usesVirtiofs()
		if saved != nil {
			r.Woken, r.VGA, r.FreePages = saved.Woken, saved.VGA, saved.FreePages
		}
	})
}

// resume starts the machine of a suspended guest and restores its RAM.
func (s *supervisor) resume(ctx context.Context, saved suspension) (qemu.Process, error) {
	s.record = s.record.with(saved.VM, saved.Shares)
	// A guest suspended by 0.6 may have several emulated vCPUs, and crash when it runs VMs (ADR
	// 135). Its vCPU count cannot change on resume, so run all vCPUs on one host thread instead.
	if spec := s.record.Spec; spec.RunsVMs() && saved.Accelerator.CrashesWhenNesting(spec.VM.CPUs) {
		saved.Accelerator.OneThread = true
	}
	p, err := s.boot(ctx, saved.Accelerator, &saved)
	if err == nil {
		if err = s.restore(ctx, saved); err != nil {
			// Wait for the exit, or the next command would find the instance running.
			exiting, cancel := context.WithTimeout(ctx, quitLimit)
			defer cancel()
			if p.Kill() == nil {
				_ = p.Wait(exiting)
			}
		}
	}
	if err != nil {
		return p, fmt.Errorf("cannot resume %s: %w%s", s.record.Name, err,
			s.record.Hint("`ccloudvm quit "+s.record.Name+"` discards its saved memory, and `start` then boots it"))
	}
	s.noteStart(saved.Accelerator, &saved)
	return p, nil
}

// boot starts QEMU. The machine of a suspended guest waits for its RAM snapshot.
func (s *supervisor) boot(ctx context.Context, accelerator qemu.Accelerator, saved *suspension) (qemu.Process, error) {
	m, err := machine(s.record, s.layout, accelerator, s.sockets)
	if err != nil {
		return qemu.Process{}, err
	}
	m.Disks[0].Path = s.layout.firstDisk(s.record)
	if saved != nil {
		m.Type, m.Incoming, m.FormerNetwork, m.NoVGA = saved.Machine, true, saved.Woken, !saved.VGA
		m.FreePages, m.Shares = saved.FreePages, withoutVirtiofs(m.Shares)
	}
	if err := errors.Join(s.openNetworks(), s.copyHandOver()); err != nil {
		return qemu.Process{}, err
	}
	return startMachine(ctx, qemu.Launch{Machine: m, Dir: s.layout.Dir(s.record.Name), Ready: monitorLimit, EndsWithStarter: s.record.Throwaway.owned()})
}

// watch returns when QEMU has exited and all of its own goroutines have ended.
func (s *supervisor) watch(ctx context.Context, p qemu.Process) error {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	if s.record.Spec.VM.Egress.Restricted() {
		group.Go(func() { retry(ctx, s.log.With("service", "egress"), func() error { return s.serveEgress(ctx) }) })
	}
	how := make(chan string, 1)
	if m, err := qemu.Dial(ctx, filepath.Join(s.sockets, superviseSocket)); err != nil {
		s.log.Error("cannot connect to QEMU's monitor", "err", err)
		close(how)
	} else {
		defer m.Close() // last: the forwarder returns its ports through it
		group.Go(func() { how <- s.monitor(ctx, m) })
		group.Go(func() { s.stopOnSignal(ctx, p, m) })
		if s.ports, err = s.newForwarder(m); err != nil {
			s.log.Error("cannot start the port forwarder", "err", err)
		} else {
			group.Go(func() { s.controlPorts(ctx) })
		}
	}
	group.Go(func() { s.reports(ctx) })
	group.Go(func() { s.keepTime(ctx) })
	group.Go(func() { s.followRecord(ctx) })
	group.Go(func() { s.serveGuest(ctx, s.services()) })
	group.Go(func() { s.serveNetworks(ctx) })
	if !s.record.Complete {
		group.Go(func() { s.console(ctx) })
	}
	err := p.Wait(ctx)
	cancel()
	group.Wait()
	if err != nil {
		return err // cancelled; QEMU keeps running
	}
	ended := <-how
	s.note(func(r *Run) {
		r.Ended = time.Now()
		r.How = cmp.Or(r.How, ended, qemu.ExitReason(s.layout.Dir(s.record.Name)))
	})
	s.leaveNetworks()
	os.RemoveAll(s.sockets)
	return nil
}

// reports saves what the guest reports in every boot. Nobody else drains the channel.
func (s *supervisor) reports(ctx context.Context) {
	file, err := os.OpenFile(s.layout.file(s.record.Name, eventsFile), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		s.log.Error("cannot save the guest's reports", "err", err)
		return
	}
	defer file.Close()
	encoder := json.NewEncoder(file)
	for ctx.Err() == nil {
		err := guest.FollowProgress(ctx, filepath.Join(s.sockets, progressSocket), func(r guest.Report) {
			if err := encoder.Encode(r); err != nil {
				s.log.Error("cannot save a report of the guest", "err", err)
			}
			if r.Word == guest.Finished || r.Word == guest.Message && r.Text == PhaseMark+ProvisioningPhase {
				s.note(func(run *Run) { run.Accepted = r.At })
			}
		})
		if err != nil && ctx.Err() == nil {
			s.log.Info("cannot read the guest's progress channel", "err", err)
			wait.Sleep(ctx, time.Second)
		}
	}
}

// finalMessage is cloud-init's last line on the console in every boot.
var finalMessage = regexp.MustCompile(`(?i)cloud-init v\. \S+ finished at`)

// silence is how long after cloud-init's last line the guest's report may take to arrive, with
// hardware virtualisation.
const silence = 10 * time.Second

// console detects a first boot that cannot succeed.
func (s *supervisor) console(ctx context.Context) {
	path := s.layout.ConsoleLog(s.record.Name)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	broken := make(chan string, 2)
	var group sync.WaitGroup
	group.Go(func() {
		if err := guest.WatchConsole(ctx, path); err != nil {
			broken <- err.Error()
		}
	})
	group.Go(func() {
		if waitForLine(ctx, path, finalMessage) && wait.Sleep(ctx, stretch(s.accelerator(), silence)) == nil && !s.accepted() {
			broken <- "cloud-init ended without running the workload's commands: it did not accept the cloud-config"
		}
	})
	select {
	case text := <-broken:
		s.note(func(r *Run) { r.Broken = text })
	case <-ctx.Done():
	}
	cancel()
	group.Wait()
}

func (s *supervisor) accelerator() qemu.Accelerator {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.run.Accelerator
}

// accepted reports whether cloud-init reached the workload's commands. They may restart the guest,
// which is then silent for a while.
func (s *supervisor) accepted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.run.Accepted.IsZero()
}

// monitor reads QEMU's events and returns how the guest ended, if QEMU reports it.
func (s *supervisor) monitor(ctx context.Context, m *qemu.Monitor) string {
	runs := voucher{path: s.layout.file(s.record.Name, runsLockFile)}
	defer runs.withdraw()
	again := time.NewTimer(0)
	defer again.Stop()
	how := ""
	for {
		select {
		case <-again.C:
			// QEMU has no event for this but STOP.
			if runs.renew(ctx, m) == qemu.InternalError && how == "" {
				how = internalError
				s.note(func(r *Run) { r.Broken = internalError })
				s.end(ctx, m)
			}
			s.checkVirtiofsd(ctx, m)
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

// shutDown is the reason when a guest ended by itself.
const shutDown = "the guest shut down"

const panicked = "the guest's kernel panicked"

const internalError = "the guest crashed: QEMU reported an internal error"

const hostDiskFull = "the host's disk is full and the guest is paused: free some space"

// event handles one event of QEMU. It returns how the guest ended if the event says so.
func (s *supervisor) event(e qemu.Event) string {
	switch e := e.(type) {
	case qemu.Shutdown:
		if e.Guest && s.signalled.Load() {
			return shutDownForHost // create must not take this for the end of a set-up
		}
		if e.Guest {
			return shutDown
		}
		if e.Reason == "host-qmp-quit" {
			return "its power was cut"
		}
		return "QEMU was told to quit (" + e.Reason + ")"
	case qemu.GuestPanicked:
		s.note(func(r *Run) { r.Broken = panicked })
		return panicked
	case qemu.Reset:
		notify(s.reset)
	case qemu.BlockIOError:
		s.note(func(r *Run) { r.Warning = diskTrouble(e) })
	case qemu.Other:
		if e.Name == "RESUME" {
			s.note(func(r *Run) { r.Warning = "" })
			notify(s.resumed)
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
		return hostDiskFull
	}
	return fmt.Sprintf("I/O error on the guest's disk %s (%s): %s", e.Device, e.Operation, e.Text)
}
