package forward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	retryEvery  = time.Second            // for ports that could not be bound
	reportPause = 100 * time.Millisecond // at least, between reports that are acted on
	qemuLimit   = 5 * time.Second        // for all changes of one round
	scanLimit   = 5 * time.Second        // for the guest to report when asked
)

// QEMU changes the hostfwd rules of a machine. [*qemu.Monitor] implements it, and so does a
// sandbox's network (package netstack).
type QEMU interface {
	AddForward(context.Context, qemu.Forward) error
	RemoveForward(context.Context, qemu.Forward) error
}

// A Forwarder forwards the ports of one running machine.
type Forwarder struct {
	qemu  QEMU
	load  func() (Config, error)
	slots chan struct{}

	mu        sync.Mutex
	config    Config
	link      *link     // nil while no agent runs
	listeners listeners // as the agent last reported
	failure   error     // of the last agent, until one reports again
	relays    map[rule]*relay
	borrowed  map[qemu.Forward]bool // static forwards that QEMU does not have
	refusals  map[rule]string
	holds     map[*request]bool
	reloaded  event
	reported  event // also fired when the agent fails
}

// An event wakes all who wait for it. Its owner's mutex guards it.
type event struct{ c chan struct{} }

func (e *event) next() <-chan struct{} {
	if e.c == nil {
		e.c = make(chan struct{})
	}
	return e.c
}

func (e *event) fire() {
	if e.c != nil {
		close(e.c)
	}
	e.c = nil
}

// New returns a forwarder that reads its configuration with load. It gives QEMU back the forwards
// that a killed predecessor had borrowed.
func New(q QEMU, load func() (Config, error)) (*Forwarder, error) {
	config, err := load()
	if err != nil {
		return nil, err
	}
	f := &Forwarder{
		qemu:     q,
		load:     load,
		config:   config,
		slots:    make(chan struct{}, maxConnections),
		relays:   map[rule]*relay{},
		borrowed: map[qemu.Forward]bool{},
		holds:    map[*request]bool{},
	}
	for _, static := range config.Static {
		if Bindable(static) == nil {
			f.borrowed[static] = true
		}
	}
	f.update(func() {})
	return f, nil
}

// Bindable returns the error of binding the forward's host port now.
func Bindable(f qemu.Forward) error {
	socket, err := bind(f)
	if err != nil {
		return err
	}
	return socket.Close()
}

func bind(f qemu.Forward) (io.Closer, error) {
	if f.Protocol == udp {
		return net.ListenPacket("udp4", f.Host.String())
	}
	if f.Host.Addr().Is6() {
		return net.Listen("tcp6", f.Host.String())
	}
	return net.Listen("tcp4", f.Host.String())
}

// Reload applies a configuration that was changed without a [Hold].
func (f *Forwarder) Reload() { f.update(f.reload) }

// reload keeps the old configuration if the new one cannot be read.
func (f *Forwarder) reload() {
	if config, err := f.load(); err == nil {
		f.config = config
		f.reloaded.fire()
	}
}

// Serve forwards over a connection to the guest until ctx ends or the agent fails. When it returns,
// QEMU has all static forwards again. Only one call may run at a time.
func (f *Forwarder) Serve(ctx context.Context, g Guest) error {
	for {
		if needed, reloaded := f.needsAgent(); !needed {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-reloaded:
			}
		} else if err := f.runAgent(ctx, g); err != nil {
			return err
		}
	}
}

func (f *Forwarder) needsAgent() (bool, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.config.needsAgent(), f.reloaded.next()
}

// runAgent returns nil when the agent is no longer needed.
func (f *Forwarder) runAgent(ctx context.Context, g Guest) (err error) {
	l := &link{ctx: ctx, guest: g, agent: newAgent(), slots: f.slots}
	f.update(func() { f.link = l })
	defer f.update(func() {
		f.link, f.listeners, f.failure = nil, nil, err
		if ctx.Err() != nil {
			f.failure = nil
		}
		f.reported.fire()
	})

	running, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	reports, ended := make(chan listeners, 1), make(chan error, 1)
	group.Go(func() {
		ended <- l.agent.run(running, g, func(latest listeners) {
			select {
			case <-reports: // obsolete
			default:
			}
			reports <- latest
		})
	})
	for {
		needed, reloaded := f.needsAgent()
		if !needed {
			return nil
		}
		select {
		case err := <-ended:
			return err
		case <-reloaded:
		case latest := <-reports:
			f.update(func() {
				f.listeners, f.failure = latest, nil
				f.reported.fire()
			})
			wait.Sleep(ctx, reportPause)
		}
	}
}

// retry binds ports that have become free, until ctx ends.
func (f *Forwarder) retry(ctx context.Context) {
	for wait.Sleep(ctx, retryEvery) == nil {
		f.mu.Lock()
		if len(f.refusals) > 0 {
			f.reconcile()
		}
		f.mu.Unlock()
	}
}

// scan returns when the guest's present listeners are forwarded, or the guest does not answer.
func (f *Forwarder) scan(ctx context.Context) {
	f.mu.Lock()
	reported, futile := f.reported.next(), !f.config.needsAgent() || f.failure != nil
	if f.listeners != nil { // an agent that is starting reports anyway
		f.link.agent.send(kindScan, 0, nil)
	}
	f.mu.Unlock()
	if futile {
		return
	}
	select {
	case <-reported:
	case <-ctx.Done():
	case <-time.After(scanLimit):
	}
}

// update changes the forwarder's state and applies it.
func (f *Forwarder) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.reconcile()
}

// reconcile makes the relays and QEMU's rules match the plan. It has a context of its own, because
// QEMU must get its forwards back also when the supervisor ends.
func (f *Forwarder) reconcile() {
	ctx, cancel := context.WithTimeout(context.Background(), qemuLimit)
	defer cancel()
	f.refusals = map[rule]string{}
	wanted := map[rule]route{}
	for _, r := range append(plan(f.config, f.listeners, func(r rule) bool { return f.relays[r] != nil }), f.planLocal()...) {
		switch {
		case f.held(onHost(r.Forward)):
		case r.refusal != "":
			f.refusals[r.rule] = r.refusal
		default:
			wanted[r.rule] = r
		}
	}
	for key, open := range f.relays {
		if r, ok := wanted[key]; ok {
			open.target.Store(&r.target)
			continue
		}
		open.Close()
		delete(f.relays, key)
	}
	for static := range f.borrowed {
		if _, ok := wanted[rule{Forward: static}]; ok {
			continue
		}
		if err := f.giveBack(ctx, static); err != nil {
			f.refusals[rule{Forward: static}] = "QEMU cannot bind the host port; stop the program that uses it"
		}
	}
	for key, r := range wanted {
		if f.relays[key] != nil {
			continue
		}
		if err := f.open(ctx, r); err != nil {
			f.refusals[key] = f.explain(r.Forward, err)
		}
	}
}

func (f *Forwarder) held(p port) bool {
	for hold := range f.holds {
		if slices.ContainsFunc(hold.Hold, func(held qemu.Forward) bool { return onHost(held) == p }) {
			return true
		}
	}
	return false
}

func (f *Forwarder) open(ctx context.Context, r route) error {
	if !r.auto {
		f.borrowed[r.Forward] = true // first, because a command that timed out may still take effect
		if err := f.takeFromQEMU(ctx, r.Forward); err != nil {
			return err
		}
	}
	opened, err := f.link.listen(r)
	if err == nil {
		f.relays[r.rule] = opened
	}
	return err
}

func (f *Forwarder) takeFromQEMU(ctx context.Context, static qemu.Forward) error {
	if err := f.qemu.RemoveForward(ctx, static); !errors.Is(err, qemu.ErrNoForward) {
		return err
	}
	return nil
}

func (f *Forwarder) giveBack(ctx context.Context, static qemu.Forward) error {
	if slices.Contains(f.config.Static, static) {
		if err := f.takeFromQEMU(ctx, static); err != nil { // in case that it never left
			return err
		}
		if err := f.qemu.AddForward(ctx, static); err != nil {
			return err
		}
	}
	delete(f.borrowed, static)
	return nil
}

// explain names the cause of a failed bind and its remedy.
func (f *Forwarder) explain(forward qemu.Forward, err error) string {
	remedy := f.config.remedy(forward, otherPort(forward))
	switch {
	case errors.Is(err, syscall.EACCES):
		return "only root can bind this host port; " + remedy
	case errors.Is(err, syscall.EADDRINUSE):
		return "another program uses this host port; stop it, or " + remedy
	}
	return fmt.Sprintf("%v; %s", err, remedy)
}
