package host

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// callLimit is the timeout of a call with a single response.
const callLimit = 5 * time.Second

// dial begins a call. The connection is closed when ctx ends.
func (s *supervisor) dial(ctx context.Context, p *proxy, c call) (conn net.Conn, err error) {
	err = s.atSocket(p.name, func(path string) error {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return err
	})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return conn, json.NewEncoder(conn).Encode(c)
}

// follow keeps a proxy up to date until ctx ends, and kills it if it hangs. A single timeout does
// not count as a hang, because the launcher itself may have been suspended.
func (s *supervisor) follow(ctx context.Context, p *proxy) {
	for silent := time.Now(); ; {
		heard, err := s.converse(ctx, p)
		if heard {
			silent = time.Now()
		}
		if wait.Sleep(ctx, quickTick) != nil {
			return
		}
		if !heard && time.Since(silent) > s.config.proxySilence {
			s.config.Logger.Warn("killing an ingress proxy that does not answer", "pid", p.ID.PID, "error", err)
			_ = p.ID.Signal(unix.SIGKILL) // retried in the next iteration
		}
	}
}

// converse sends orders and reads reports until the connection fails.
func (s *supervisor) converse(ctx context.Context, p *proxy) (heard bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := s.dial(ctx, p, call{Kind: callFollow})
	if err != nil {
		return false, err
	}
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxAnswer)
	for conn.SetReadDeadline(time.Now().Add(s.config.proxySilence)) == nil && lines.Scan() {
		var r report
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return heard, err
		}
		s.note(p, r)
		if !heard { // the first report says whether the proxy has a state
			s.running.Go(func() { s.command(ctx, p, conn) })
		}
		heard = true
	}
	return heard, cmp.Or(lines.Err(), io.EOF)
}

func (s *supervisor) note(p *proxy, r report) {
	s.mu.Lock()
	before := p.report
	p.report = r
	s.mu.Unlock()
	if r.Version != before.Version || r.Serving != before.Serving || r.WebProblem != before.WebProblem || !slices.Equal(r.Busy, before.Busy) || !maps.Equal(r.Failing, before.Failing) {
		s.changed()
	}
}

// command sends orders until ctx ends or the connection fails.
func (s *supervisor) command(ctx context.Context, p *proxy, conn net.Conn) {
	var sent *routing.State
	for out := json.NewEncoder(conn); ; {
		s.mu.Lock()
		// An adopted proxy may have a newer state than the saved one.
		state, fit := s.state, s.state.Version != 0 && (s.told || !p.adopted || !p.report.Serving)
		o := order{Drain: p.Draining}
		s.mu.Unlock()
		if fit && (sent == nil || sent.Version != state.Version) {
			o.Update, sent = new(state.Since(sent)), &state
		}
		if out.Encode(o) != nil {
			return // reading fails, too
		}
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-time.After(s.config.proxySilence / 5):
		}
	}
}

// listeners gets the listening sockets from a proxy that has them; nil if none has.
func (s *supervisor) listeners(ctx context.Context) []int {
	for _, p := range s.newestFirst() {
		sockets := s.listenersOf(ctx, p)
		if areListeners(sockets) {
			return sockets
		}
		closeAll(sockets)
	}
	return nil
}

func (s *supervisor) listenersOf(ctx context.Context, p *proxy) (sockets []int) {
	ctx, cancel := context.WithTimeout(ctx, s.config.patient(callLimit))
	defer cancel()
	conn, err := s.dial(ctx, p, call{Kind: callListeners})
	if err != nil {
		return nil
	}
	control := make([]byte, unix.CmsgSpace(4*len(network.IngressPorts())))
	_, size, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil
	}
	messages, _ := unix.ParseSocketControlMessage(control[:size]) // the kernel wrote them
	for _, message := range messages {
		rights, _ := unix.ParseUnixRights(&message)
		sockets = append(sockets, rights...)
	}
	return sockets
}

// ask makes a call with a single response.
func (s *supervisor) ask(ctx context.Context, p *proxy, c call, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, s.config.patient(callLimit))
	defer cancel()
	conn, err := s.dial(ctx, p, c)
	if err != nil {
		return err
	}
	return json.NewDecoder(io.LimitReader(conn, maxAnswer)).Decode(answer)
}

// Requests implements launcher.Ingress. It writes the oldest first, and nothing without a proxy.
func (h *Host) Requests(ctx context.Context, service string, most int, to io.Writer) error {
	var all []cluster.RequestRecord
	for _, p := range h.proxies.newestFirst() {
		var some []cluster.RequestRecord
		if err := h.proxies.ask(ctx, p, call{Kind: callRequests, Service: service, Most: most}, &some); err != nil && p.ID.Alive() {
			return network.Unavailable("ask the ingress proxy for its requests", err)
		}
		all = append(all, some...)
	}
	sorting.SortStable(all, func(a, b cluster.RequestRecord) int { return a.Time.Compare(b.Time) })
	if most > 0 {
		all = all[max(0, len(all)-most):]
	}
	buffer := bufio.NewWriter(to)
	for _, request := range all {
		if err := json.NewEncoder(buffer).Encode(request); err != nil {
			return err
		}
	}
	return buffer.Flush()
}
