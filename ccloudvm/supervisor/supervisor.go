package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/netstack"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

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
	s := &supervisor{layout: layout, record: &record, prober: prober, log: log, run: state.Run{ID: id}, adopts: id == ""}
	s.resumed, s.reset, s.portChanged = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	s.signals = make(chan os.Signal, 1)
	signal.Notify(s.signals, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	defer signal.Stop(s.signals)
	s.egressLog, s.names = layout.EgressLog(name), &egress.Names{Path: layout.File(name, state.NamesFile)}
	defer s.closeNetstack()
	s.live.set(&record)
	if old, err := layout.Run(name); err == nil && s.adopts {
		s.run = old
	}
	s.run.FileEvents = map[string]string{}
	var process qemu.Process
	if err = s.inheritSecrets(); err == nil {
		process, err = s.start(ctx)
	}
	if s.adopts && errors.Is(err, qemu.ErrNotRunning) {
		return err
	} else if err != nil {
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
	// These are open before QEMU starts, so that a command finds them when it sees the start.
	forRelay, forSecrets net.Listener

	adopts      bool               // it takes over a QEMU whose supervisor has died
	qmp         *qemu.Monitor      // nil if QEMU does not answer
	ports       *forward.Forwarder // nil if it could not be started
	resumed     chan struct{}      // signalled when the guest continues after a pause
	reset       chan struct{}      // signalled when the guest reboots
	portChanged chan struct{}      // signalled when the guest opens or closes guestd's port

	netstack  *netstack.Stack // nil unless the supervisor terminates the guest's network
	userNet   bool            // a sandbox must use QEMU's network instead
	egressLog *egress.Log
	names     *egress.Names
	keys      atomic.Pointer[keys]
	relaysGit atomic.Bool

	signals   chan os.Signal
	signalled atomic.Bool                    // a signal has started the guest's shutdown
	guest     atomic.Pointer[guestos.Guest]  // of the current boot
	onPort    atomic.Pointer[guestd.Session] // the latest session on guestd's port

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
	s.guest.Store(s.newGuest())
	if s.record.Spec.VM.Egress.Restricted() {
		group.Go(func() { retry(ctx, s.log.With("service", "egress"), func() error { return s.serveEgress(ctx) }) })
	}
	group.Go(func() { s.serve(ctx, s.forSecrets, s.renewSecrets) })
	how := make(chan string, 1)
	if m, err := qemu.Dial(ctx, filepath.Join(s.sockets, state.SuperviseSocket)); err != nil {
		s.log.Error("cannot connect to QEMU's monitor", "err", err)
		close(how)
	} else {
		defer m.Close() // last: the forwarder returns its ports through it
		s.qmp = m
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
	group.Go(func() { s.serve(ctx, s.forRelay, s.relay) })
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
	s.closeNetstack() // a command that sees the end may need the ports
	ended := <-how
	s.note(func(r *state.Run) {
		r.Ended = time.Now()
		r.How = cmp.Or(r.How, ended, qemu.ExitReason(s.layout.Dir(s.record.Name)))
	})
	s.leaveNetworks()
	os.RemoveAll(s.sockets)
	return nil
}

// notes returns the state of the run.
func (s *supervisor) notes() state.Run {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.run
}

// listen opens one of the instance's sockets.
func (s *supervisor) listen(name string) (net.Listener, error) {
	path := filepath.Join(s.sockets, name)
	os.Remove(path) // left by a killed supervisor
	return net.Listen("unix", path)
}

// serve handles each connection to a listener, until ctx ends.
func (s *supervisor) serve(ctx context.Context, listener net.Listener, handle func(context.Context, net.Conn) error) {
	context.AfterFunc(ctx, func() { listener.Close() })
	var group sync.WaitGroup
	defer group.Wait()
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err != nil {
			wait.Sleep(ctx, FirstRetry)
			continue
		}
		group.Go(func() {
			defer conn.Close()
			if err := handle(ctx, conn); err != nil {
				s.log.Debug("a request has failed", "socket", listener.Addr(), "err", err)
			}
		})
	}
}
