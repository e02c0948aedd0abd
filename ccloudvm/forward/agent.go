package forward

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// The agent writes its greeting, and then both sides exchange frames: a kind (1 byte), a flow (4),
// the payload's length (2) and the payload. Numbers are big-endian. An endpoint is an IPv6 or
// IPv4-mapped address (16) and a port (2).
const (
	greeting = "ccloudvm-forward 1\n"

	kindListeners = 'L' // to the host: for each listener, its IP protocol (1) and its endpoint
	kindScan      = 'S' // to the guest: report the listeners now
	kindDatagram  = 'D' // to the guest: an endpoint and data; to the host: data

	headerSize   = 7
	endpointSize = 18
	maxListeners = 2048

	maxPreamble = 64 << 10 // what the login shell may print before the greeting
	sendBacklog = 256      // frames
	// The agent reports at least every 15 seconds.
	silenceLimit = 2 * time.Minute
)

var errNoPython = errors.New("the guest has no python3; install it")

// Guest is the SSH connection to a guest. [*guest.Client] implements it.
type Guest interface {
	Run(context.Context, guest.Command) error
	DialTCP(context.Context, netip.AddrPort) (guest.Stream, error)
}

// agent is the host's end of one run of the agent.
type agent struct {
	frames chan []byte
	flows  flows
}

func newAgent() *agent { return &agent{frames: make(chan []byte, sendBacklog)} }

// send queues a frame, or drops it if the guest does not keep up.
func (a *agent) send(kind byte, flow uint32, payload []byte) {
	frame := binary.BigEndian.AppendUint32([]byte{kind}, flow)
	frame = binary.BigEndian.AppendUint16(frame, uint16(len(payload)))
	select {
	case a.frames <- append(frame, payload...):
	default:
	}
}

// run runs the agent until it fails or ctx ends, and passes on its reports. It never returns nil.
func (a *agent) run(ctx context.Context, g Guest, report func(listeners)) error {
	script, err := templates.Read("ccloudvm/forward.py")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stdin, toAgent := io.Pipe()
	fromAgent, stdout := io.Pipe()
	context.AfterFunc(ctx, func() {
		toAgent.Close()
		fromAgent.Close()
	})
	var group sync.WaitGroup
	group.Go(func() {
		// The script comes on standard input, which keeps it out of the guest's `ps`.
		load := fmt.Sprintf("import sys; exec(sys.stdin.buffer.read(%d))", len(script))
		var stderr lastWords
		err := g.Run(ctx, guest.Command{
			Argv:   []string{"python3", "-I", "-S", "-c", load, "ccloudvm-ports"},
			Stdin:  io.MultiReader(strings.NewReader(script), stdin),
			Stdout: stdout,
			Stderr: &stderr,
		})
		cancel(agentError(err, &stderr))
	})
	group.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case frame := <-a.frames:
				toAgent.Write(frame) // fails only once ctx has ended
			}
		}
	})
	watchdog := time.AfterFunc(silenceLimit, func() {
		cancel(fmt.Errorf("the port agent in the guest was silent for %v", silenceLimit))
	})
	defer watchdog.Stop()
	cancel(a.receive(fromAgent, func(l listeners) {
		watchdog.Reset(silenceLimit)
		report(l)
	}))
	group.Wait()
	return context.Cause(ctx)
}

func agentError(err error, stderr *lastWords) error {
	var exit *guest.ExitError
	switch {
	case errors.As(err, &exit) && exit.Code == 127:
		return errNoPython
	case err == nil || exit != nil:
		return fmt.Errorf("the port agent in the guest exited: %q", stderr.line())
	}
	return err
}

// lastWords keeps the end of what is written to it.
type lastWords struct{ text []byte }

func (w *lastWords) Write(b []byte) (int, error) {
	w.text = append(w.text, b...)
	w.text = w.text[max(0, len(w.text)-200):]
	return len(b), nil
}

func (w *lastWords) line() []byte {
	text := bytes.TrimSpace(w.text)
	return text[bytes.LastIndexByte(text, '\n')+1:]
}

// receive handles the agent's output until it ends or breaks the protocol.
func (a *agent) receive(output io.Reader, report func(listeners)) error {
	r := bufio.NewReader(output)
	for seen := []byte(nil); !bytes.HasSuffix(seen, []byte(greeting)); {
		b, err := r.ReadByte()
		if err != nil {
			return err
		}
		if seen = append(seen, b); len(seen) > maxPreamble {
			return errors.New("the port agent in the guest sent no greeting")
		}
	}
	buffer := make([]byte, 1<<16)
	for {
		var header [headerSize]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return err
		}
		payload := buffer[:binary.BigEndian.Uint16(header[5:])]
		if _, err := io.ReadFull(r, payload); err != nil {
			return err
		}
		switch header[0] {
		case kindListeners:
			l, err := parseListeners(payload)
			if err != nil {
				return err
			}
			report(l)
		case kindDatagram:
			a.flows.reply(binary.BigEndian.Uint32(header[1:]), payload)
		default:
			return fmt.Errorf("the port agent in the guest sent a frame of unknown kind %#x", header[0])
		}
	}
}

func parseListeners(payload []byte) (listeners, error) {
	const size = 1 + endpointSize
	malformed := errors.New("the port agent in the guest sent a malformed list of listeners")
	if len(payload)%size != 0 || len(payload) > maxListeners*size {
		return nil, malformed
	}
	protocols := map[byte]string{syscall.IPPROTO_TCP: tcp, syscall.IPPROTO_UDP: udp}
	l := listeners{}
	for ; len(payload) > 0; payload = payload[size:] {
		p := port{protocols[payload[0]], binary.BigEndian.Uint16(payload[17:])}
		if p.protocol == "" || p.number == 0 {
			return nil, malformed
		}
		l[p] = append(l[p], netip.AddrFrom16([16]byte(payload[1:])).Unmap())
	}
	return l, nil
}

func appendEndpoint(b []byte, at netip.AddrPort) []byte {
	addr := at.Addr().As16()
	return binary.BigEndian.AppendUint16(append(b, addr[:]...), at.Port())
}
