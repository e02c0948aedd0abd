// Package host is a node's side of the ingress. [Host] runs in the launcher: it receives the
// desired state from the leader, and reconciles the listeners, the links, the proxy process and the
// floating address with it. [RunProxy] is that process. The package guarantees:
//
//   - Nothing exists until a state enables the ingress, and a state that disables it removes
//     everything.
//   - Once a version is confirmed, every proxy of the node routes new requests by it.
//   - The proxy serves without the launcher, and the launcher without the leader, also after a
//     reboot.
//   - An upgrade refuses no connection.
package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
)

// Config configures a Host. Network, Directory, Program and Arguments are required.
type Config struct {
	Network   kernel.Ingress
	Directory string // for the saved state and the proxy's log; it exists only while enabled
	// Forwarders publish ports on the node; nil without shared egress.
	Forwarders *kernel.Forwarders

	// Program is started with Arguments, which begin with its name, and must call RunProxy.
	Program     string
	Arguments   []string
	Environment []string
	// Edition identifies the program and its configuration. A proxy of another edition is replaced.
	Edition string
	// MemoryMiB is the proxy's memory limit; zero is unlimited.
	MemoryMiB int64

	// Opened, which may be nil, is called after the result of Listening or Forwarding has changed.
	Opened func(context.Context)

	TimeScale float64    // multiplies deadlines; default 1
	LogLevel  slog.Level // of the proxy
	Logger    *slog.Logger

	proxySilence time.Duration // how long a proxy may take to answer; only tests set it
}

// Directory returns the Config.Directory within a launcher's directory.
func Directory(launcher string) string { return filepath.Join(launcher, "ingress") }

func (c Config) scaled(d time.Duration) time.Duration { return time.Duration(c.TimeScale * float64(d)) }

// patient is like scaled, but never shortens d. It is for timeouts that a busy machine could miss.
func (c Config) patient(d time.Duration) time.Duration { return max(d, c.scaled(d)) }

// connectFunc gives the launcher's fabric the ingress's ports, and waits until it has applied them.
type connectFunc = func(ctx context.Context, enabled bool, ports []network.Port) error

// Host implements launcher.Ingress. Make it with New.
type Host struct {
	config     Config
	wake       signal // of Run
	listening  atomic.Bool
	forwarding atomic.Bool

	// Only Run's goroutine uses these.
	exists    bool // there may be something to remove
	saved     *store
	links     links
	listeners listeners
	floater   floater

	proxies *supervisor

	mu      sync.Mutex
	wanted  routing.State // its versions are the Host's own
	told    bool          // wanted comes from a leader, not from the disk
	session *session      // nil while no leader is connected
	outcome outcome
	address addressStatus
}

// outcome is the result of Run's latest pass.
type outcome struct {
	version     uint64 // the newest state whose links work, or have a problem
	needsProxy  bool   // in that state
	problem     string
	subnets     map[string]string
	unpublished map[string]string
}

// New changes nothing on the machine.
func New(config Config) *Host {
	config.TimeScale = cmp.Or(config.TimeScale, 1)
	config.proxySilence = cmp.Or(config.proxySilence, config.patient(routing.Silence))
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	h := &Host{config: config, wake: newSignal(), saved: &store{directory: config.Directory, config: config}}
	h.links, h.listeners = links{config: config}, listeners{config: config}
	h.floater = floater{config: config, led: h.led, tell: h.tellAddress}
	h.proxies = &supervisor{config: config, directory: filepath.Join(config.Directory, "proxies"), changed: h.proxyChanged}
	h.listening.Store(h.proxies.anyAlive()) // so that a new launcher does not close the firewall for a moment
	return h
}

// Listening reports whether the ingress has bound its ports, which the firewall should then open.
func (h *Host) Listening() bool { return h.listening.Load() }

// Forwarding reports whether the node has had ports to publish, which need the shared way out.
func (h *Host) Forwarding() bool { return h.forwarding.Load() }

// Restore implements launcher.Ingress.
func (h *Host) Restore() (enabled bool, ports []network.Port) {
	_, err := os.Stat(h.config.Directory)
	h.exists = err == nil
	state := h.saved.load()
	state.Version = 1
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wanted = state
	return state.Settings.Enabled, portsOf(h.links.wanted(state, 0))
}

// Run implements launcher.Ingress. The proxy and the floating address stay when it returns.
func (h *Host) Run(ctx context.Context, connect connectFunc) {
	h.links.connect = connect
	h.proxies.adopt(ctx)
	defer h.proxies.running.Wait()
	defer h.listeners.close()
	defer h.floater.stop()
	defer h.saved.flush()
	for ctx.Err() == nil {
		var again <-chan time.Time
		if pause := h.pass(ctx); pause > 0 {
			again = time.After(pause)
		}
		select {
		case <-ctx.Done():
		case <-h.wake:
		case <-again:
		}
	}
}

const (
	tick      = time.Second            // between passes while the ingress is enabled
	quickTick = 100 * time.Millisecond // while something is expected soon
)

// pass reconciles once, and returns the delay until the next pass; zero means wait for a change.
func (h *Host) pass(ctx context.Context) time.Duration {
	h.mu.Lock()
	state, told, result := h.wanted, h.told, h.outcome
	h.mu.Unlock()
	if !state.Settings.Enabled {
		if err := h.disable(ctx); err != nil {
			h.publish(outcome{version: result.version, problem: fmt.Sprintf("cannot remove the ingress: %v; the node keeps trying", err)})
			return tick
		}
		h.publish(outcome{version: state.Version})
		return 0
	}
	h.exists = true
	h.saved.keep(state)
	result.problem = h.listeners.open(ctx, h.proxies)
	h.setListening(ctx, result.problem == "")
	for _, site := range state.Sites {
		if len(site.Ports) > 0 && !h.forwarding.Swap(true) && h.config.Opened != nil {
			h.config.Opened(ctx)
		}
	}

	var settled bool
	result.subnets, settled = h.links.converge(ctx, state, h.proxies.drained())
	result.unpublished = h.links.unpublished
	needed := len(state.Sites) > 0 || state.Settings.WebHost != "" || len(state.Settings.Challenges) > 0
	h.proxies.offer(state, told)
	h.listeners.refuse(!needed)
	result.problem = cmp.Or(result.problem, h.proxies.supervise(ctx, needed, h.listeners.sockets))
	if settled {
		result.version, result.needsProxy = state.Version, needed
	}
	var address netip.Addr
	if state.Settings.Holds && h.Listening() {
		address = state.Settings.Address
	}
	if ctx.Err() == nil { // otherwise the listeners may only seem to be missing
		h.floater.hold(ctx, address)
	}
	h.publish(result)
	if !settled || h.proxies.restartsSoon() {
		return quickTick
	}
	return h.config.scaled(tick)
}

// disable removes everything. The directory is removed last, so that the next launcher resumes an
// interrupted cleanup.
func (h *Host) disable(ctx context.Context) error {
	if !h.exists {
		return nil
	}
	forgotten := h.saved.forget()
	h.floater.hold(ctx, netip.Addr{})
	h.setListening(ctx, false)
	h.listeners.close()
	h.proxies.killAll(ctx)
	if err := errors.Join(forgotten, h.links.disconnect(ctx), h.config.Network.Remove(ctx)); err != nil {
		return err
	}
	if err := os.RemoveAll(h.config.Directory); err != nil {
		return err
	}
	h.exists = false
	return nil
}

func (h *Host) setListening(ctx context.Context, now bool) {
	if ctx.Err() == nil && h.listening.Swap(now) != now && h.config.Opened != nil {
		h.config.Opened(ctx)
	}
}

func (h *Host) publish(result outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if result.problem != h.outcome.problem && result.problem != "" {
		h.config.Logger.Warn("the ingress has a problem", "problem", result.problem)
	}
	h.outcome = result
	h.notify()
}

func (h *Host) tellAddress(status addressStatus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if status != h.address {
		h.config.Logger.Info("the floating address has changed", "held", status.held, "problem", status.problem)
		h.address = status
		h.notify()
	}
}

func (h *Host) proxyChanged() {
	h.wake.send()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.notify()
}

// signal wakes one goroutine; sends are coalesced.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}
