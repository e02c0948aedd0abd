package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

const (
	drainLimit = time.Hour       // for a proxy that has a successor, or no routes
	stopLimit  = 3 * time.Second // after SIGTERM, as at a shutdown
)

// process is the proxy's end of the control socket.
type process struct {
	proxy  *ingress.Proxy
	dialer *dialer
	logger *slog.Logger

	ready, drain chan struct{} // closed by the first state, and by the order to drain

	mu       sync.Mutex
	launcher net.Conn // the newest connection of kind follow
	updated  bool     // that connection has sent a state
	serving  bool
	draining bool

	webHost, webProblem string
}

// RunProxy is the proxy process, which a [Host] starts. It permanently drops root privileges, and
// serves until it has drained or ctx ends.
func RunProxy(ctx context.Context, log io.Writer) error {
	if !areListeners([]int{plainFD, secureFD}) {
		return fmt.Errorf("%w: launchers start the ingress proxy; enable it with `ciao update ingress --node NODE`", cluster.ErrInvalid)
	}
	var own settings
	if err := json.NewDecoder(os.Stdin).Decode(&own); err != nil {
		return fmt.Errorf("read the proxy's settings from its launcher: %w", err)
	}
	plain, err1 := listenerOf(plainFD)
	secure, err2 := listenerOf(secureFD)
	control, err3 := listenerOf(controlFD)
	dialer, err4 := newDialer()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return fmt.Errorf("open the proxy's sockets: %w", err)
	}
	if err := confine(own.MemoryMiB); err != nil {
		return fmt.Errorf("confine the proxy: %w", err)
	}
	p := &process{dialer: dialer, ready: make(chan struct{}), drain: make(chan struct{})}
	p.logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: own.LogLevel})).With("pid", os.Getpid())
	p.proxy = ingress.New(ingress.Config{Dial: dialer.dial, Probe: dialer.probe, DialWeb: dialWeb, TimeScale: own.TimeScale, Logger: p.logger})
	// These end with the process.
	go dialer.listen()
	go p.accept(control)
	go p.watchWeb()
	go func() {
		for range p.proxy.Changed() {
			p.report()
		}
	}()
	return p.run(ctx, plain, secure)
}

func (p *process) run(ctx context.Context, plain, secure net.Listener) error {
	accepting, stopAccepting := context.WithCancel(ctx)
	defer stopAccepting()
	go func() {
		<-p.drain
		stopAccepting()
	}()
	select {
	case <-p.ready: // until then it would answer 404 for hosts that its predecessor serves
	case <-accepting.Done():
		return nil
	}
	p.logger.Info("the ingress proxy serves")
	err := p.proxy.Serve(accepting, plain, secure)
	p.logger.Info("the ingress proxy finishes its connections")
	limited, cancel := context.WithTimeout(context.Background(), drainLimit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopLimit, cancel) })()
	if err != nil { // its successor is started only after it has ended
		time.AfterFunc(stopLimit, cancel)
	}
	if p.proxy.Shutdown(limited) != nil {
		p.logger.Warn("closed connections that were still open")
	}
	return err
}

func (p *process) accept(control net.Listener) {
	for {
		conn, err := control.Accept()
		if err != nil {
			time.Sleep(quickTick)
			continue
		}
		go func() {
			defer conn.Close()
			if err := p.answer(conn); err != nil && !errors.Is(err, io.EOF) {
				p.logger.Info("a connection from the launcher has ended", "error", err)
			}
		}()
	}
}

func (p *process) answer(conn net.Conn) error {
	in := json.NewDecoder(conn)
	var c call
	if err := in.Decode(&c); err != nil {
		return err
	}
	switch c.Kind {
	case callFollow:
		return p.obey(conn, in)
	case callListeners:
		return p.sendListeners(conn.(*net.UnixConn))
	case callRequests:
		return json.NewEncoder(conn).Encode(p.proxy.Requests(c.Service, c.Most))
	case callCounters:
		return json.NewEncoder(conn).Encode(p.proxy.Counters())
	}
	return fmt.Errorf("unknown call %q", c.Kind)
}

func (p *process) sendListeners(conn *net.UnixConn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var rights []byte
	if !p.draining {
		rights = unix.UnixRights(plainFD, secureFD)
	}
	_, _, err := conn.WriteMsgUnix([]byte{'\n'}, rights, nil)
	return err
}

// obey executes one connection's orders, until it ends or a newer connection replaces it.
func (p *process) obey(conn net.Conn, in *json.Decoder) error {
	p.mu.Lock()
	p.launcher, p.updated = conn, false
	p.mu.Unlock()
	var state routing.State
	for {
		p.report()
		var o order
		if err := in.Decode(&o); err != nil {
			return err
		}
		if !p.execute(conn, &state, o) {
			return nil
		}
	}
}

func (p *process) execute(conn net.Conn, state *routing.State, o order) (current bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.launcher != conn {
		return false
	}
	if o.Update != nil {
		*state = state.With(*o.Update)
		p.dialer.follow(state.Sites)
		p.proxy.Apply(*state)
		if !p.serving {
			close(p.ready)
		}
		p.updated, p.serving, p.webHost = true, true, state.Settings.WebHost
	}
	if o.Drain && !p.draining {
		p.draining = true
		closeAll([]int{plainFD, secureFD})
		close(p.drain)
	}
	return true
}

// report sends the status to the launcher, if one is connected.
func (p *process) report() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.launcher == nil {
		return
	}
	r := report{Serving: p.serving, WebProblem: p.webProblem, Failing: p.proxy.Failing()}
	if r.Version, r.Busy = p.proxy.Status(); !p.updated {
		r.Version = 0 // the version is from a previous connection
	}
	_ = p.launcher.SetWriteDeadline(time.Now().Add(callLimit))
	if json.NewEncoder(p.launcher).Encode(r) != nil {
		_ = p.launcher.Close() // the launcher connects again
		p.launcher = nil
	}
}
