package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// takeSecrets moves the values out of the environment, which QEMU would inherit.
func (s *supervisor) takeSecrets() (err error) {
	for _, secret := range s.record.ActiveSecrets() {
		secret.Value = strings.TrimSpace(os.Getenv(secret.Name))
		s.secrets = append(s.secrets, secret)
		os.Unsetenv(secret.Name)
	}
	s.authority, err = s.layout.Authority(s.record)
	return err
}

// Run starts an instance's QEMU, or adopts a running one, and watches it until it exits. The
// hidden command `ccloudvm supervise NAME ID` calls it. When ctx ends, QEMU keeps running.
// SIGTERM, SIGHUP and SIGINT shut the guest down.
func Run(ctx context.Context, layout state.Layout, prober qemu.Prober, name, id string, log *slog.Logger) error {
	held, err := state.Acquire(layout.File(name, state.SupervisorLockFile), fmt.Sprintf("supervisor (process %d)", os.Getpid()))
	if err != nil {
		return fmt.Errorf("supervise %s: %w", name, err)
	}
	defer held.Release()
	var record state.Record
	if err := state.ReadJSON(layout.File(name, state.RecordFile), &record); err != nil {
		return err
	}
	prober.Arch = record.Arch().Name
	s := &supervisor{layout: layout, record: &record, prober: prober, log: log, run: state.Run{ID: id}}
	s.resumed, s.reset = make(chan struct{}, 1), make(chan struct{}, 1)
	s.signals = make(chan os.Signal, 1)
	signal.Notify(s.signals, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	defer signal.Stop(s.signals)
	s.live.set(&record)
	if old, err := layout.Run(name); err == nil && id == "" {
		s.run = old // adopting a QEMU whose supervisor died
	}
	s.run.FileEvents = map[string]string{}
	var process qemu.Process
	if err = s.takeSecrets(); err == nil {
		process, err = s.start(ctx)
	}
	if err != nil {
		s.note(func(r *state.Run) { r.Failure = err.Error() })
		return err
	}
	return s.watch(ctx, process)
}

// supervisor is one run of one instance.
type supervisor struct {
	layout  state.Layout
	record  *state.Record // what QEMU was started with
	live    liveRecord    // with later edits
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
	run state.Run
}

// note updates the state of the run and saves it.
func (s *supervisor) note(change func(*state.Run)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.run)
	if err := state.WriteJSON(s.layout.File(s.record.Name, state.RunFile), s.run); err != nil {
		s.log.Error("cannot save the state of the run", "err", err)
	}
}

// watch returns when QEMU has exited and all of its own goroutines have ended.
func (s *supervisor) watch(ctx context.Context, p qemu.Process) error {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	if s.record.Spec.VM.Egress.Restricted() {
		group.Go(func() { retry(ctx, s.log.With("service", "egress"), func() error { return s.serveEgress(ctx) }) })
	}
	how := make(chan string, 1)
	if m, err := qemu.Dial(ctx, filepath.Join(s.sockets, state.SuperviseSocket)); err != nil {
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
	s.note(func(r *state.Run) {
		r.Ended = time.Now()
		r.How = cmp.Or(r.How, ended, qemu.ExitReason(s.layout.Dir(s.record.Name)))
	})
	s.leaveNetworks()
	os.RemoveAll(s.sockets)
	return nil
}

func (s *supervisor) accelerator() qemu.Accelerator {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.run.Accelerator
}
